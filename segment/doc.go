// Package segment writes, seals and reads one chain.
//
// A Writer buffers batches, flushes them as ordered, immutable fragments,
// acknowledges those that are durable, and makes cuts. Seal finds the end of a chain,
// creates the seal there, and reports what the chain holds. The same code seals a
// node's own chain after a crash and the chain of a dead peer. A Follower reads a
// chain that another node is writing. It learns of durable fragments from
// Writer.Feed, or from the bucket if there is no writer.
//
// The package does not know log names, leases, Raft or particular object stores. It
// accesses objects through Store. Callbacks in Options ask the owner to commit a cut
// and report durable objects.
//
// # Guarantees
//
//   - The batches of one log keep the order of their Writer.Append calls.
//   - A waiter gets nil only when its fragment and all earlier ones are durable.
//     Waiters are settled in order.
//   - With a Journal, a batch's waiter gets nil once its record is committed, and a
//     fragment is created only after all its records are. Seal puts committed records
//     that the bucket lacks into recovered fragments.
//   - Every object is written by one conditional create, which is retried with the
//     same bytes until its outcome is known.
//   - If objects 1..n exist and none is a seal, they belong to the chain permanently.
//
// docs/internals/architecture/writing.md and docs/internals/architecture/sealing.md describe the protocol.
// docs/internals/format.md specifies the bytes.
package segment
