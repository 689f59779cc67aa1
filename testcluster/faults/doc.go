// Package faults has only tests, on whole nodes. A file's name begins with its subject:
//
//   - crash: a power loss at every file operation, by the model of package testcluster/crash.
//   - corrupt: TestMutants damages everything that wpd stores, one byte or one truncation at a time.
//     Damage must be detected or harmless. It must never yield different content, a panic or unbounded
//     memory use. TestNode tampers with a node's requests to the store instead.
//   - linear: several clients append, ask for the tail and read, through different nodes of a cluster
//     under faults. Porcupine then searches for one order of the calls that explains every response
//     and respects real time.
package faults
