// Package groups coordinates Kafka consumer groups and keeps their offsets. In a classic group,
// one member assigns the partitions. In an incremental one (KIP-848, which Kafka calls the
// consumer protocol), the coordinator does.
//
// A group belongs to one of the shards of package shardlog, by a hash of its name (docs/internals/format.md).
// The shard's table has each group's offsets and its last completed rebalance, or for an
// incremental group each step of its members.
//
// The node that writes the shard's log is the coordinator. It serves for one [shardlog.Term], which
// fences it once it is replaced. Heartbeats and classic rebalances in progress are only in the
// coordinator's memory.
//
// [Service] is for the Kafka front end, and checks no permissions. [Admin] is for wpd group, the
// console and the metrics.
package groups
