// Package recovery brings back a cluster that has lost its metadata, or the majority that decides on them.
// It works offline. A conversion to or from a stateless node takes the same steps.
//
// A recovery looks for nodes that still run, finds the chains that the metadata lack, claims the next
// incarnation, seals those chains with what the journals hold, and stores new metadata. Its parts:
//
//   - This package runs those steps, and copies a backup first if the recovery is from one.
//   - Package base chooses the metadata to start from.
//   - Package collected finds the compactions that have replaced the objects which those lead to.
//   - Package reindex replaces the lost indexes at the end of a chain.
//   - Package adopt adds what only the bucket knows, and writes the report.
//   - [cluster.Recovery] calls those two. It reads and writes Raft's files, gives the new node its
//     identity, claims the incarnation, and checks a conversion against those.
//
// Package node has the names that users call.
package recovery
