// Package recovery brings back a cluster that has lost its metadata, or the majority that decides on them.
// It works offline. A conversion to or from a stateless node takes the same steps.
//
// [Open] chooses the metadata, and [Recovery.Look] reports what would happen. [Recovery.Run] has the steps of the
// recovery, in order. These packages do parts of the work:
//
//   - Package base chooses the metadata to start from.
//   - Package collected finds the compactions that have replaced the objects which those lead to.
//   - Package copies finds what a backup, or the input of a cleaning, still has of lost objects.
//   - Package reindex replaces the lost indexes of a chain.
//   - Package adopt adds what only the bucket knows, and writes the report.
//   - [cluster.Recovery] calls base and adopt. It reads and writes Raft's files, gives the new node its
//     identity, claims the incarnation, and checks a conversion against those.
//
// Package node has the names that users call.
package recovery
