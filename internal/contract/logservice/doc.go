// Package logservice has the complete interfaces at which the client, the router and the front ends meet.
//
// The interfaces of wal/api are released, so they cannot gain a method. Those of this package embed them, and may
// change freely:
//
//   - [Logs] is the calls on logs. The router and the gRPC client implement it.
//   - [Service] is what a wpd.Client calls: Logs, cursors, transactions, collection and tokens.
//   - [Router] is what a front end calls: Logs, and the state of its node.
//
// Another program's implementation of a released interface may lack any optional method. [Adapt] and its like
// complete it, and no other code asks a service which methods it has.
package logservice
