// Package subscriptions lets any number of workers share the entries of a log, or of all logs under a prefix.
//
// A subscription belongs to a shard of package shardlog, by its name. The node that writes the shard's log is its
// coordinator. It runs one read of the source, and keeps what it has read and what is not done in units. A unit is a
// log, a key of a log, or an entry, and has at most one delivery out at a time.
//
// The coordinator works on its state in memory. A round stores all that has changed since the last one, together with
// the read's position. If a round fails, the term ends, and the next coordinator starts from what is stored.
//
// Invariants:
//
//   - Every entry before the stored position is done, or lies in a stored unit.
//   - An answer is acknowledged only after its round, and a unit's next entries are delivered only then.
//   - Nothing is stored before a delivery. A lease that lasts is stored soon afterwards.
//   - An entry is marked as done only by an answer, a stored dead letter, an operator, or compaction by key.
//
// docs/internals/format/logs.md describes the stored entries.
package subscriptions
