// Package cursors keeps the named positions of consumers, without a Raft commit per update.
//
// The cursors of a log belong to one of the shards of package shardlog, by the log's id
// (docs/internals/format.md). Calls go to the node that writes the shard's log, which has the cursors in
// memory.
//
// Cursors that hold back retention do so through one ordinary hold on their log: see holds.go.
package cursors
