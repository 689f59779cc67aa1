// Package cursors keeps the named positions of consumers, without a Raft commit per update.
//
// The cursors of a log belong to one of sixteen shards, by the log's id. A shard is an internal
// log that is created on first use. Each of its entries is either a snapshot of all its cursors
// or the changes of one round of calls (docs/format.md).
//
// Calls go to the node that writes the shard's log, which has the cursors in memory. That routing
// only avoids conflicts. Safety comes from appending each entry on the condition that the log's
// tail is the one that it was computed from, so any node may work on any shard at any time.
//
// Cursors that hold back retention do so through one ordinary hold on their log: see holds.go.
package cursors
