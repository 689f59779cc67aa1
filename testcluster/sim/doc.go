// Package sim runs clusters of real nodes in fake time, under many random faults at once.
//
// A seed decides which faults happen, where, when and for how long ([Run]):
//
//   - Nodes are killed, paused, stopped or removed, and lose their disks or unsynced data. All lose power at once.
//   - A node's journals are deleted, truncated or corrupted. No storm takes more than one disk, and the
//     chains that have lost a journal must be replaced before the next.
//   - The network partitions, delays, drops and reorders. Single ports are cut off in one direction, and
//     live nodes refuse connections, so that they are taken for crashed.
//   - The store refuses, throttles, hangs, loses responses, and applies requests long after they
//     were abandoned. Nodes hedge their requests. One seed in three has a cloud's store besides: see cloud.go.
//   - A node's link to the store crawls, loses large uploads or a share of all requests, or forgets idle connections.
//   - Disks fill up, clocks jump, and leadership moves to slow nodes.
//   - A node is starved, its disk hangs, or its store is slow. The leader gives verdicts without a cause.
//
// Before all that, one port is cut off with no other fault, and every ready node must append while it lasts.
// Then a minority of the nodes falls sick with no other fault, and the others must append to every log within a bound.
//
// Meanwhile clients write, read, trim, set holds, fence each other, and create and delete logs.
// A client deletes, trims and misconfigures a log, and restores it from the trash. Each backup gives a log back to the running cluster.
// A consumer commits a cursor that holds back retention.
// Workers share the entries of two subscriptions. They die, stall, answer late and repeat answers. Each entry must be done or
// become one dead letter, in the order of its unit, and must stay done: see subscriptions_check.go.
// Two clients follow a prefix through changing nodes. They stall, and resume from old positions with the state that they had
// there. No entry may repeat, except in the log that is compacted by key and from a position of an earlier feature level.
// Ordinary reads must confirm each entry that they get, and each gap. They must be told of each entry that a trim or a
// deletion takes from them: see prefix_view.go, prefix_audit.go and prefix_evidence.go.
// Kafka clients produce and consume, also in a group and in transactions; see package kafkaload.
// With two seeds in three, all logs and topics are encrypted. Some logs are erased.
// Logs change between bucket and journal durability.
// Retention, compaction and collection run every few seconds. Operators run whole cycles on random
// nodes, and pause and resume collection. A run fails at any delete of an object that is needed, and at
// any report of damage or data loss. Then all faults end, the cluster must make progress, and package
// testcluster audits it. A fault counts only if it provably had an effect.
//
// At random moments a run copies the bucket and the journals, and makes backups. After the audit it
// recovers each copy, with and without its journals; see recoveries_copy.go. A quiet run has no storms
// and no load. It takes one step at a time, such as a move or a cycle, and makes its copies between steps.
//
// A run with lulls restarts all nodes several times, with minutes between the faults in which nothing is appended.
// Its followers and Writers stay open throughout, and must get no error: see lulls.go.
//
// A run with moves has only followers of a prefix, and logs that move all the time while one link is slow. A node then
// knows a log's later chain further than its earlier one, which storms bring about too rarely: see prefix_moves.go.
//
// A run with handovers has only the workers of six subscriptions, whose coordinators move every few seconds beside one fault
// at a time: see subscriptions_handovers.go.
//
// A run with contention has a quiet tenant beside busy neighbours, on links with a rate and a queue, and then adds one
// fault. The tenant's calls must be answered within a bound, and every slot must come back: see contention.go.
//
// A stateless run has the instances of one stateless node in place of a cluster, on a cloud's store, with
// the same clients and store faults. Its instances start while others are dead, paused, busy, closing or
// starting: see stateless_takeovers.go. Each runs clients of its own, and read-only instances follow.
//
// A run with journal buckets is one of a cluster or a stateless node, whose nodes have one to three of them. Each has the faults
// of a cloud's store, and unsorted listings. Zones are lost and return, members are emptied or replaced, and the main bucket
// fails alone: see zones_faults.go and stateless_zones.go. No node may delete a fence. In the end the logs must be back on journals,
// sealed chains must be swept, and idle nodes must create nothing. A brief run has few clients and one short storm.
//
// A workload is a client with rules about what it may observe, for example goroutines that share a Writer:
// see workload.go. Each runs alone on a stateless node, with only the faults that it needs. Those that
// make no faults of their own also take part in the storms.
//
// The seed does not decide goroutine scheduling, retry jitter, or the ids of nodes and requests. A
// seed that failed once may therefore pass the next time. The test reports how often it fails.
package sim
