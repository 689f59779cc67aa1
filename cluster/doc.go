// Package cluster makes this process a member of a wpd cluster. It owns the data
// directory and the node's identity, discovers other nodes, runs the Raft group
// that replicates package fsm, and manages leases.
//
// # Opening
//
// Open returns a member that is ready. Its group has a leader, it has applied all
// earlier commits, it has registered a new boot, and the bucket holds nothing that
// its metadata should know but does not. Open takes these steps, and a crash after
// any of them is safe:
//
//  1. Lock the data directory and check its format version.
//  2. Generate the identity and the cluster id, and fsync them in Raft's stable
//     store.
//  3. Create cluster.json in the bucket, or check that it names this cluster.
//  4. Increment and fsync the boot number, then create nodes/<identity>/<boot>. If
//     that object exists, the data directory was copied or restored from a copy.
//  5. Start Raft. A founder bootstraps it the first time, and a non-member asks the
//     leader to join. Propose InitCluster and RegisterBoot.
//  6. Check the bucket for a later incarnation, and for a chain above the highest
//     epoch granted.
//  7. Raise a feature level below fsm.LevelServed, once every member knows that level.
//
// Open refuses, each with its own error: a data directory that is in use, newer,
// not wpd's, or from another cluster than the bucket; a second cluster in one
// bucket; copied or rolled-back metadata; damaged Raft files; two nodes with one
// name; and a bucket that the nodes do not share.
//
// If Config.Dir is empty, the metadata is kept in memory and ends with the Member,
// so the bucket cannot be opened again. That is for mem:// buckets and tests,
// including those in synctest bubbles.
//
// With Config.Stateless there is neither a data directory nor Raft: package
// cluster/metalog keeps the commands in the bucket. Open fences the member that had
// the bucket, and continues as the next boot of the same node. With Config.ReadOnly a
// member only follows those commands. The three are implementations of the interface
// backend, and chooseBackend picks one.
//
// # Using the metadata
//
// Propose returns when its command is committed, fsynced and applied. Its errors
// distinguish refused, not done and unknown. View reads the locally applied state.
// After Confirm, that state is at least as recent as the Confirm call. All of them
// work at every member.
//
// All methods are safe for concurrent use. Close waits for everything that the
// member started, except memberlist's timers, which may run a second longer.
//
// # Forming and joining
//
// Without Config.Listen the group has one member and no network. It can be given a
// network later. With Config.Listen the node announces itself by gossip, which is
// used only for discovery. A new node becomes a member in one of three ways:
//
//   - Config.Bootstrap: it founds a cluster alone, at once.
//   - Config.Expect: that many new nodes found a cluster, once they see each other
//     and can read each other's probe object. The node with the lowest identity
//     creates cluster.json, which names the founders, and each founder bootstraps
//     Raft with exactly that list. Only that object decides, so any founder may
//     crash at any step and continue.
//   - Peers.Join, otherwise and whenever cluster.json names other founders. The
//     leader first reads the new node's boot object, to check that the bucket is
//     shared. It adds the node as a non-voter. Autopilot promotes healthy members,
//     up to three or five voters.
//
// Members are found by identity, so any or all addresses may change on restart.
//
// A Raft connection begins with a handshake in which each end proves its boot by
// the nonce in the metadata or in the bucket. Connections from another cluster, an
// unexpected or removed node, or another program never reach Raft.
//
// # Leaving
//
// Remove takes a node out permanently: first a tombstone in the metadata, then a
// change of Raft's configuration. The node fails with a *RemovedError when it
// learns of this, and does not start again. A removal never leaves the group
// without a responsive majority.
//
// The leader removes a node that has been silent for Autopilot.RemoveDeadAfter. It
// also removes an unreachable node with an expired lease when another identity
// asks for its name. That is how a node rejoins after its data directory is wiped.
//
// A leader steps down if its disk or state machine stalls for Config.StallMax.
//
// # Leases
//
// Each boot of a node has one lease for all its chains. The node renews it at the
// leader. The leader confirms its leadership after the request arrives, then
// responds with the chains that it renewed.
//
// The node holds a chain (Lease) for one TTL after it sent the last successful
// renewal or the request for the grant. It uses the monotonic or the wall clock,
// whichever has advanced further. The leader has a chain sealed one TTL after its
// last response, by its monotonic clock, and only after it has led for a TTL. So
// if monotonic clocks run at the same rate, no chain is taken from a writer that
// believes it holds it. Leases provide liveness only: the seal is what makes a late
// write harmless.
//
// The leader picks the node that seals, and picks another if that one is gone or
// slow. It also places logs that have no writer (Place) and suggests which logs to
// move (Moves). What it knows of nodes beyond the metadata is kept in memory and
// discarded at the end of its term.
//
// # Silent and sick nodes
//
// A lease can end early. The leader gives a verdict about a node that a majority of
// the voters finds silent, or whose process, bucket or disks are far slower than
// other nodes'. It has that node's chains sealed, and gives it no work until it has passed
// its checks for a while. Followers replace a silent leader in the same way. Verdicts
// travel with the renewals, so that the next leader knows them. Package
// cluster/health has the limits.
//
// # Recovery
//
// If the metadata or a majority of voters is lost, a Recovery builds the next
// incarnation offline, in one node's data directory, from the surviving metadata
// and the bucket.
package cluster
