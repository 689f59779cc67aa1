package collected

import (
	"cmp"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/wal/offline"
)

// Changes are the chains whose objects the metadata do not describe any more. Nil has none.
type Changes struct {
	compacted map[fragment.Epoch]*compactedChain
	retired   map[fragment.Epoch]*fsm.Chain
}

// Apply returns s with the found cuts for the chains that it has, and with the retired chains. Logs may still have
// extents on those, and an unsealed chain may end in a compacted cut.
func (c *Changes) Apply(s *fsm.State) *fsm.State {
	if c == nil {
		return s
	}
	chains := c.known(s)
	for _, x := range c.retired {
		chains = append(chains, *x)
	}
	return fsm.WithChains(s, chains)
}

// ForAdoption is Apply, but the retired chains are only sealed, so that logs can have extents there until they are trimmed.
func (c *Changes) ForAdoption(s *fsm.State) *fsm.State {
	if c == nil {
		return s
	}
	chains := c.known(s)
	for _, retired := range c.retired {
		x := *retired
		x.Retired = false
		x.Seal.Index = reindex.MissingIndex(fragment.IndexKey(x.Epoch, 1, x.Seal.At, 0))
		chains = append(chains, x)
	}
	return fsm.WithChains(s, chains)
}

// ForFinder is Apply with the chains that s lacks, so that an offline.Finder reads none of their collected keys.
func (c *Changes) ForFinder(s *fsm.State) *fsm.State {
	if c == nil {
		return s
	}
	var unknown []fsm.Chain
	for e, found := range c.compacted {
		if _, known := s.Chain(e); !known {
			unknown = append(unknown, fsm.Chain{Epoch: e, State: fsm.ChainSealing, Cuts: found.cuts})
		}
	}
	return fsm.WithChains(c.Apply(s), unknown)
}

// known returns the compacted chains that s has, with their new cuts.
func (c *Changes) known(s *fsm.State) (chains []fsm.Chain) {
	for e, found := range c.compacted {
		if old, ok := s.Chain(e); ok {
			next := *old
			next.Cuts = slices.Clone(found.cuts)
			next.Compaction = fsm.Compaction{Version: old.Compaction.Version + 1}
			chains = append(chains, next)
		}
	}
	return chains
}

// Cuts returns the cuts of a compacted chain from its first fragment on; nil for any other chain.
func (c *Changes) Cuts(e fragment.Epoch) []fragment.Cut {
	if c == nil || c.compacted[e] == nil {
		return nil
	}
	return slices.Clone(c.compacted[e].cuts)
}

// Retired returns the chains that were retired, in order.
func (c *Changes) Retired() []fragment.Epoch { return slices.Sorted(maps.Keys(c.retired)) }

// IsRetired reports whether a chain is among those of Retired.
func (c *Changes) IsRetired(e fragment.Epoch) bool {
	_, ok := c.retired[e]
	return ok
}

// Complete returns a Finder's result with the stays in the chain's compacted cuts. It does not change x.
func (c *Changes) Complete(x *offline.FoundChain) *offline.FoundChain {
	if c == nil || c.compacted[x.Epoch] == nil {
		return x
	}
	stays := make(map[fragment.Attachment]offline.FoundStay)
	for _, s := range x.Stays {
		stays[s.Attachment] = s
	}
	for attachment, earlier := range c.compacted[x.Epoch].stays {
		if !earlier.unknown {
			continue
		}
		s, later := stays[attachment]
		if !later {
			s = earlier.FoundStay
		}
		s.Attached = cmp.Or(s.Attached, earlier.Attached)
		s.First = earlier.First
		s.End = max(s.End, earlier.End)
		s.Generation = max(s.Generation, earlier.Generation)
		s.Key = cmp.Or(s.Key, earlier.Key)
		stays[attachment] = s
	}
	completed := *x
	completed.Stays = slices.SortedFunc(maps.Values(stays), func(a, b offline.FoundStay) int { return cmp.Compare(a.Attachment, b.Attachment) })
	completed.LastAttachments = maps.Clone(x.LastAttachments)
	for _, s := range completed.Stays {
		completed.LastAttachments[s.Log] = max(completed.LastAttachments[s.Log], s.Attachment)
	}
	return &completed
}

// Kept returns the LSNs of an attachment that collection has left, as far as it had them. The last range may have
// no end. It reports false if an index is lost, so that a missing entry may as well be lost.
func (c *Changes) Kept(x fragment.SharedExtent) (_ fsm.Ranges, certain bool) {
	all := fsm.Ranges{{From: 1, To: fsm.NoEnd}}
	found := c.compacted[x.Epoch]
	switch {
	case c.IsRetired(x.Epoch):
		return nil, true
	case found == nil:
		return all, true
	case found.lostIndex:
		return all, false
	}
	last := found.last[x.Log]
	if x.Attachment > last.Attachment {
		return all, true
	}
	var kept fsm.Ranges
	if s := found.stays[x.Attachment]; s != nil {
		kept = slices.Clone(s.kept)
	}
	if x.Attachment == last.Attachment {
		kept = extended(kept, fsm.Range{From: last.End, To: fsm.NoEnd})
	}
	return kept, true
}

// LastAppend returns the time of a log's last entry, if the log ends at end on a compacted chain.
func (c *Changes) LastAppend(x fragment.SharedExtent, end fragment.LSN) (fragment.Micros, bool) {
	found := c.compacted[x.Epoch]
	if found == nil {
		return 0, false
	}
	state := found.last[x.Log]
	return state.Time, state.End == end
}
