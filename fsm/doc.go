// Package fsm is the replicated metadata of a wpd cluster, as a deterministic
// state machine.
//
// The state holds the cluster's identity; its nodes, with boots and addresses; their
// chains, with cuts and seals; and the logs, with name, configuration, generation,
// extents and trim point. It holds no entries, nothing per fragment, and nothing per
// pair of cut and log. Cuts can be merged, so a long-lived chain stays small. One
// record per chain and per node is kept for ever, so a missing chain was never
// granted.
//
// # Commands
//
// Apply depends only on the state and the command. It uses no clock, randomness,
// I/O, goroutine or map order. The proposer puts every input into the command, such
// as times, ids and boot numbers. It also includes the epoch, boot, attachment,
// generation or version that it based the command on. If that has changed, the
// command is refused.
//
// A command has one of three outcomes:
//
//   - It takes effect, or it repeats an earlier command and changes nothing.
//     Result.Err is nil.
//   - It is refused, identically on every replica. Result.Err says why, and the state
//     is unchanged.
//   - This version cannot interpret it, or it contradicts an immutable fact. Apply
//     returns an error that matches ErrStop. The node must stop, or its replica would
//     diverge.
//
// # Invariants
//
//   - Epochs, log ids and attachments ascend from 1 and are never reused, even after
//     a delete.
//   - A chain's seal never changes.
//   - A removed node never returns, has no open chain, and is never asked to seal one.
//   - A log's extents are contiguous, and only the last may be open-ended.
//   - If any chain holds the state of a log's producers, one of the log's last two
//     extents names that chain. Neither a trim nor the next attach drops that extent.
//
// A returned Node, Chain or Log is immutable: commands replace it. Callers may keep
// one after they release the lock that guards the State, and must not modify it. The
// State itself is not safe for concurrent use.
//
// Log.Extents has only the last two extents, and the others are packed. Read
// them through Log.Last, Log.ExtentAt or Log.AllExtents.
//
// # Recovery
//
// After a restore or a recovery, the metadata may be older than the bucket.
// NewNextIncarnation ends all writing and raises the counters above every value in
// use. NewAdoptChain, NewAdoptLog and NewAdoptExtents then add what the bucket holds
// beyond the metadata.
//
// # Scope
//
// The package never reads the bucket and does not know how far a log is durable. The
// proposer of a trim, detach, seal or blank extent is responsible for that. The
// package does not decide which nodes are alive.
//
// fsmpb/fsm.proto specifies the commands and the snapshot records. The framing of a
// snapshot is described beside Frozen.WriteTo.
package fsm
