// Package keycompact compacts logs by key: it removes each entry that a later one with the same key has
// replaced, and the tombstones that have expired. The docs and the metrics call this cleaning.
//
// Package compaction does what the docs call compaction. It copies a chain's live batches into fewer objects,
// byte for byte, and a reader sees no difference. This package works on one log, looks at keys, and changes
// what a reader gets. It deletes no object: the entries that it has read count as trimmed afterwards.
//
// A run reads a log up to some LSN, writes the last entry of each key to a new base, reads that back, and
// proposes it in place of what it has read. Package base has the format. Only that proposal changes the log,
// and the metadata refuse it if the log has changed meanwhile. So a run may stop at any step, and any node
// may run beside any other.
//
// clean.go chooses the logs of a pass, due.go says when and how far a log is cleaned, and run.go does one
// run. keys.go and spill.go find the replaced entries, and space.go keeps a base within the disk.
package keycompact
