// Package client is wpd's gRPC transport. Dial returns a cluster's log service as logservice
// defines it. Package wpd is built on it. Applications need this package only for administrative calls: see
// [Admin].
//
// A broken connection never obscures an outcome. A call that certainly did not leave
// this process fails with ErrUnavailable. One that may have left fails with
// ErrUncertain. An error from the node is passed on with its details.
//
// # Routing
//
//   - One node's address is enough to dial, and that node names the others. Calls and
//     reads go to one node, the home node. When it stops responding or cannot serve,
//     the client moves to the first other node that responds.
//   - Batches and producer calls go directly to the log's writer. They go through the
//     home node while the writer is unknown or unreachable.
//   - If a batch gets an *api.ElsewhereError, the caller must send the identical batch
//     again. Other calls follow the redirect themselves, for at most 30 seconds.
//   - The client belongs to the cluster of the node that answered Dial. Nodes of other
//     clusters refuse every call and are skipped. If no other node is left, the error is
//     an *api.WrongClusterError.
//
// # Batches
//
//   - A batch never overtakes an earlier batch of its log. While some are unanswered at
//     one node, those for another node wait. If an earlier one is returned to the caller
//     to be sent again, the waiting ones are returned too.
//   - Batches for a node share a stream, and one message can carry several logs. Journal
//     logs, and quiet logs beside a bulk writer, get further streams.
//     Every accepted batch gets exactly one result, even if the connection breaks or the
//     client is closed.
//   - If batches wait for a silent node for about half a second, or for any node for 2
//     seconds, the client asks other nodes whether the log has left it. If it has, the client
//     ends the stream, and the outcome of the unanswered batches is unknown.
//   - At most 64 MiB and 16,384 batches may be unanswered. Beyond that, Append waits
//     until its context ends. An eighth more serves logs that have few.
//     Config.CallerLimitsBytes raises the bytes.
//
// # Connections
//
//   - A broken connection is redialled with a backoff of at most 2 seconds. A silent peer
//     is dropped after 15 seconds.
//   - A node that sends nothing while it is waited for is probed. If it stays silent while
//     another node answers, calls that are safe to repeat move there after about a second,
//     and reads within 5 seconds. Any other call waits for its answer.
//   - A read stream resumes at its position after a broken connection. It returns only
//     data that continues what it has already returned.
//   - Close ends every call with a defined outcome and waits for all goroutines.
package client
