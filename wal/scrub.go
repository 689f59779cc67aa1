package wal

import (
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/chainmeta"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/internal/scrub"
	"github.com/wpd-io/wpd/wal/offline"
)

// ScrubProblem is an object that is damaged, missing or not ours, with, if that
// is known, the entries of one log that are lost with it.
type ScrubProblem struct {
	offline.Problem
	Since time.Time // when this process found it
}

// Scrub is how far the scrub of a node is, and what it knows to be wrong.
type Scrub struct {
	Off    bool   // nothing is scrubbed
	Passes uint64 // that have ended since the node was opened
	// Began is when the pass under way, or the last one, did, and Ended when the
	// last one that did ended; zero: none did.
	Began, Ended time.Time
	// Objects is how many of them the pass has looked at, ObjectsOf how many there
	// are to look at, about, and Bytes what it has read.
	Objects, ObjectsOf, Bytes uint64
	// Skipped is how many objects, and listings, could not be read in this pass or
	// the one before, as the store does not give them: that is no damage.
	Skipped uint64
	// Problems are those that are known, by object, log and LSN; at most 100.
	// ProblemsTotal counts all.
	Problems      []ScrubProblem
	ProblemsTotal uint64
}

// Scrub tells of the scrub of this node.
func (s *Service) Scrub() Scrub {
	st := s.scrub.Status()
	x := Scrub{
		Off: s.cfg.ScrubBytesPerSec < 0, Passes: st.Passes, Began: st.Began, Ended: st.Ended,
		Objects: st.Objects, ObjectsOf: st.ObjectsOf, Bytes: st.Bytes, Skipped: st.Skipped, ProblemsTotal: st.ProblemsTotal,
	}
	for _, p := range st.Problems {
		x.Problems = append(x.Problems, ScrubProblem(p))
	}
	return x
}

func newScrubber(s *Service) *scrub.Scrubber {
	id := s.meta.Self
	return scrub.New(scrub.Config{
		Store: s.cfg.Store, Meta: s.cfg.Meta, Logger: s.cfg.Logger,
		Cluster: id.Cluster, Node: id.Node, Boot: id.Boot,
		BytesPerSec: s.cfg.ScrubBytesPerSec, Interval: s.cfg.ScrubInterval,
		Chain: func(c *fsm.Chain) segment.Chain { return chainmeta.Chain(id.Cluster, c) },
		Written: func(e fragment.Epoch) uint64 {
			c := s.chains.Get(e)
			if c == nil {
				return 0
			}
			return c.Writer.Durable() + 1
		},
	})
}
