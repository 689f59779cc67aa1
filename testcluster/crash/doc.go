// Package crash records a process's file system calls and reconstructs what a power loss
// at any moment would have left. It is for tests. It works on Linux without privileges and
// knows the system calls that Go programs make.
//
//	r, err := crash.Record(cmd, dir, 0)
//	d, said := r.Before(i)                 // in the middle of the i-th operation
//	err = d.Left(crash.Nothing).Write(dir) // drop everything that was not synced
//	…                                      // did the program keep its promises?
//
// # The model of a power loss
//
// Synced data survives, together with any part of the rest ([Fate]):
//
//   - Each unsynced write may survive whole, in part or not at all, independently of the
//     others. A file that was written to may be empty.
//   - Each created, removed or renamed name may survive or not, independently, even within
//     one directory. Syncing a file does not sync its name; syncing the directory does.
//   - As on Linux, the data of a failed sync never becomes durable, although later syncs
//     succeed.
//
// Real file systems promise more than this, but each promises something different.
//
// # Tests
//
// The tests of wpd that use this package are in testcluster/faults.
//
// TestCrashPoints records a node with a real data directory and file:// bucket. Every
// operation is a crash point, tried with several subsets of the unsynced data. The ledger of
// acknowledged entries ends at the same moment. The test then opens a node on the remains,
// does some work, and reads everything back. Later recordings start from such a crash, so
// crashes during recovery are covered too. For a remote store only requests matter: the node
// dies before, during and after each create, and a create in flight may land later.
//
// TestSnapshots does the same while Raft takes a snapshot and truncates its log.
// TestFailedSyncs makes syncs fail. TestMissingSyncs checks that an omitted sync is noticed.
// TestJournalCrashPoints and TestJournalFailedSyncs do the same for one journal file.
//
// # Not covered
//
//   - Several nodes, because their recordings would have no common clock.
//   - File buckets without O_TMPFILE, and systems other than Linux. The tests of filebucket
//     use an in-memory file system for those.
//   - Renames between directories. The recorder refuses them, and wpd makes none.
//   - Writes through mapped files, and unknown system calls. The recorder does not see them,
//     but it fails if the recording does not match the final contents of the directory.
package crash
