// Package peer carries calls between the nodes of a cluster: wpd.peer.v1 over gRPC, on
// the listener that clients also use.
//
//	c := peer.New(peer.Config{})
//	c.Introduce(clusterID, identity)
//	r, err := c.Renew(ctx, addr, &peerv1.RenewRequest{...})
//
//	s, err := server.New(server.Config{Register: peer.Register(clusterID, handlers), ...})
//
// Handlers implements the calls. This package knows neither Raft nor logs. It checks
// whom it talks to and reports the outcome of each call.
//
// # Guarantees
//
//   - Every call carries the cluster's UUID and the caller's identity. A node of another
//     cluster does nothing and returns an *api.WrongClusterError.
//   - A node's calls also name the node that they are meant for. Any other node does nothing,
//     the call counts as not sent, and the next call dials again.
//   - An error from the other node is an *Error or a wal/api error, with its details. Any
//     other error is a *BrokenError, which says whether the call may have been executed.
//   - Connections begin with rpc.PeerPreamble. The server gives them a separate quota, so
//     clients cannot lock nodes out.
//   - Calls and feeds use separate connections, so a lease renewal never waits behind feed
//     data. Part of each connection's call quota is reserved for renewals.
//   - If a call times out and no other call on its connection has been answered since, the
//     next call uses another connection.
//   - A call ends when its context does, or after CallTimeout if the context has no
//     deadline.
package peer
