// Package clienttest tests package wpd, the client, on whole nodes. It has only tests. Those that need no node
// stand beside the client, and run on a model of the service. A file's name begins with its subject:
//
//   - writer: the order of a writer's calls, and how it learns of its end.
//   - reader, get, read: warnings, the memory and the speed of reads.
//   - value: values that are larger than an entry.
//   - snapshot: saving, pinning and restoring an application's state.
//   - create, embedded, request, tracing: opening a log, a node in the same process, and what calls cost.
package clienttest
