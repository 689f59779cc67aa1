// Package doctorcmd implements wpd doctor. Package doctor examines the store.
//
// # The proof
//
// wpd doctor --prove (prove.go, proof_*.go) tests wpd itself on a user's store.
//
// A run appends steadily to a stateless node, and then to a cluster of three. Each node is a process, which the run
// kills, pauses or replaces. Each deployment is then recovered, and every acknowledged entry is read back.
//
// Every request to the store, from any of these processes, first asks the run's ledger, and then reports its outcome.
// So the ledger can enforce the limits and the prefix, knows every key that has to be removed, and notices when an
// answer of the store contradicts an earlier one.
//
// With journal buckets, the stateless node's log has durability journal. Each of them has a ledger of its own.
//
// A second run does the same on the model of S3, over a temporary directory. Its figures are those to compare with.
package doctorcmd
