// Package server serves a node over gRPC: wpd.log.v1 on top of wal/api, wpd.admin.v1 on top of the
// interfaces Admin and Cluster, and gRPC's health service.
//
//	s, err := server.New(server.Config{Logs: logs, Admin: admin, ClusterID: id})
//	...
//	go s.Serve(listener)
//	...
//	s.Drain()
//	err = s.Close(ctx)
//
// The server limits what a client may use: connections, calls, partly received bytes, and
// bytes held for a slow reader (Limits). Package rpc translates every error. For a panic
// or an unexpected error, the client learns only that it happened, and the log has the
// details.
//
// Other nodes call separate services (Config.Register). Their connections begin with
// rpc.PeerPreamble, and they have their own quotas of connections and calls. At the limit
// of client connections, the server waits a second to see whether a new connection sends
// that preamble. If too many connections are waiting, it closes the one that has been
// silent longest.
//
// # Guarantees
//
//   - A batch is verified once before it is passed on. A refused batch does not affect the
//     rest of its stream.
//   - Responses are sent in the order in which the service produced them.
//   - A stalled reader holds two frames of 64 KiB. It holds the data queued for it for one
//     second.
//   - No client can starve another: each connection has a few calls reserved for it.
//
// Two errors come from gRPC itself and carry no wpd reason: a message over
// rpc.MessageBytesMax (ResourceExhausted), and a call whose request does not arrive within
// StallTimeout (Canceled).
package server
