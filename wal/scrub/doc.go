// Package scrub reads the bucket slowly and repeatedly, so that an operator
// learns of damaged or lost objects before a reader needs them. It checks the
// objects against the metadata and changes nothing. Readers do not depend on it:
// they check what they read themselves.
//
// Each node scrubs the chains that it writes. Sealed chains, including those of
// nodes that are gone, are divided among the nodes that have an open chain. Those
// are the live nodes, because a chain whose lease has expired gets sealed. Each
// node computes its share from its own copy of the metadata. While two copies
// differ, a pass may read a chain twice or leave it out.
//
// For a compacted cut, the scrub reads both copies of the index and the fragments and packs that it lists. It skips
// retired chains. The collector may delete what the scrub is reading, so the scrub confirms the metadata and passes the
// staleness check before it reports damage.
//
// A problem ends before the next pass if an operator accepts the loss, or if a recheck finds the object put back.
//
// The scrub keeps nothing on disk. A pass begins at a position derived from the
// boot number and wraps around. So a node that never runs long enough for a whole
// pass still covers everything over several boots.
package scrub
