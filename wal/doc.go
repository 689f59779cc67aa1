// Package wal manages a node's logs. It attaches logs to the node's chains, assigns
// LSNs, answers retries, hands logs over, seals chains on request, and reads logs
// across chains, including those of other nodes. It implements logservice.Logs on top of
// package segment, which makes batches durable, and of the replicated metadata (Meta).
//
// It does not know Raft, particular object stores, the network, or placement policy.
// A node that gets an append for a log without a writer becomes its writer.
//
// # Guarantees
//
// An append is acknowledged when its batch and everything before it in the chain are
// durable. That needs no clock, lease or leader. LSNs are assigned in the order of
// Append calls.
//
// Every other response (a retry, a refusal, an opened producer, a linearizable tail)
// depends only on durable state. It is sent only after the metadata has confirmed,
// later than the request arrived, that the chain is open. It waits while the lease is
// expired.
//
// The metadata is consulted when a log is first used or attached, for administration,
// and before a refusal. Appends to and reads of an attached log do not consult it.
//
// If another node writes the log, a call that needs the writer does nothing and
// returns an *api.ElsewhereError.
//
// Batches in flight on a chain that is being sealed are acknowledged if they lie before the
// seal. The rest get api.ErrMoved.
//
// A log leaves a chain when the chain is sealed, or by Detach once all its batches are
// durable and answered. The log's gate blocks appends until the outcome of Detach is
// known, however long that takes. Otherwise a late Detach could drop acknowledged
// entries from the extent.
//
// A call holds its log from logTable.acquire to log.release. A log that nothing holds may be evicted
// from memory once all its batches are in the bucket. It stays attached, and the next call resumes it.
//
// # Parts
//
// This package has the state of each log's writer, and the one write path (write.go). [Trash] keeps what a
// change releases, and [ValueSpans] keeps large values whole.
//
// Package reading serves reads, package chains opens and seals chains, and package metadata talks to
// Meta. Each of them imports only the later ones. Package producers has the state of producers, HTTP
// streams and transactions, and the steps by which a write changes it.
//
// # Lock order
//
// A log's gate comes first. Then logTable.mu, log.mu, and the locks of a chain writer or of a
// reading.Log. Waiters are settled and woken without any lock of the chain writer.
package wal
