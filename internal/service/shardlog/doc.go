// Package shardlog keeps tables in internal logs, without a Raft commit per update. Cursors,
// consumer groups, subscriptions and transactional ids are stored this way.
//
// A [Set] has sixteen shards. A [Shard] is an internal log that is created on first use. Each of its
// entries is either a snapshot of the shard's [Table] or the changes of one round of calls. A large one
// is stored in parts.
//
// Each entry is appended on the condition that the log's tail is the one that it was computed
// from. So any node may work on any shard at any time, and sending calls to the node that writes
// the log only avoids conflicts. Cursors need no more than that.
//
// A shard of cursors or groups also keeps the positions in the logs that the trash has: see trash.go.
//
// Groups, subscriptions and transactions also keep state in memory, so one node must be in charge of a shard. That
// [Coordinator] is the node that writes the shard's log. [Coordinators] starts and replaces them, and
// the [Term] of each keeps it from changing the table once it is replaced.
package shardlog
