// Package reads has only tests, on whole nodes: of filtered reads, cursors, the slices that a feed
// carries, and the memory of a stream. They share a package because each test binary with a node
// takes seconds to link.
package reads
