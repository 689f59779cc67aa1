// Package wal manages a node's logs. It attaches logs to the node's chains, assigns
// LSNs, answers retries, hands logs over, seals chains on request, and reads logs
// across chains, including those of other nodes. It implements api.Service on top of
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
// A chain that is being sealed accepts no more batches. Batches in flight are settled
// by the result of their create, or by the committed seal if the store does not
// respond. Those before the seal are acknowledged, and the rest get api.ErrMoved.
//
// # Chains
//
// A node writes one shared chain, plus one for each dedicated log in use. All of them
// share one limit on bytes that are not yet durable.
//
// A log leaves a chain when the chain is sealed, or by Detach once all its batches are
// durable and answered. The log's gate blocks appends until the outcome of Detach is
// known, however long that takes. Otherwise a late Detach could drop acknowledged
// entries from the extent.
//
// # Reading other nodes' chains
//
// A node follows another node's chain once for all its readers, and only while it has
// readers. The writer's feed (Service.Feed there, Peers.Follow here) announces durable
// fragments, so an idle follower sends no requests. If there is no feed and a reader
// waits, the follower checks the bucket: what is durable there belongs to the chain,
// whether or not the writer is alive.
//
// A follower's view may be stale, and it reports by how much. A linearizable read asks
// the writer, or the bucket once the writer can no longer write.
//
// # Lock order
//
// A log's gate comes first. Then Service.mu, log.mu, and the locks of a chain writer.
// For followed chains: follows.mu, a Follower's lock, follow.mu, log.mu. follows.mu also
// comes before Service.mu. Waiters are settled and woken without any lock of the writer.
package wal
