// Package auth decides who may make which call. It is the only place that does.
//
// The table in rules.go has one rule for each RPC and each HTTP route. A call without a rule
// is denied. Package rpc/server applies the table to gRPC calls, and [Mux] to HTTP requests:
//
//	call, err := authorizer.Begin(ctx, action, credentials) // who is it, and the rule
//	err = call.Request(ctx, message)                        // the log that the request names
//	stop := call.Watch(cancel)                              // revocation, expiry and lost permissions
//	call.End(err)                                           // the audit log
//
// A handler that learns the log only later gets the [Call] with [From], and uses Allow,
// AllowID, Charge and List. All methods of a nil *Authorizer or *Call allow everything.
//
// A call is authorized once, at the node where it enters the cluster. That node forwards it
// under its own certificate, and only a node's certificate may mark a call as forwarded.
//
// An OIDC token has the grants of the stored tokens that stand for its claims. Package oidc verifies it.
//
// A signed link stands for the token that has signed it, but only for reading one log or prefix over HTTP, and only until it expires.
//
// A node accepts stored tokens only while a leader has recently confirmed its metadata. So a
// revocation or a change takes effect everywhere within 5 s, also at a node that is cut off.
package auth
