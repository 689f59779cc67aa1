// Package compaction rewrites runs of a chain's cuts as compacted cuts. The docs and the metrics
// call this compaction (of chains). It removes no entry that can be read. Compaction by key,
// which does, is package internal/maintenance/keycompact.
//
// A job drops the objects that hold nothing live, copies the live batches of small, shared
// or sparse objects into packs sorted by log, and keeps the rest where it is. Batches are
// copied byte for byte, and the states of the logs are carried over unchanged. A job deletes
// nothing: package collect does that later.
//
// A reader pays a request for each object that it visits. So, as in an LSM tree, many small
// fragments are compacted soon after their cut, and packs of small slices are merged in tiers.
//
// Any number of compactors may work on one chain, and each may stop at any point. The
// metadata accept the result of only one job per version of the chain.
package compaction
