package wal

import (
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/scrub"
)

// ScrubProblem is an object that is damaged, missing or foreign. If known, it includes the range of one log's entries that
// is lost with the object.
type ScrubProblem struct {
	offline.Problem
	Since time.Time // when this process found it
}

// Scrub is the progress of a node's scrub and the problems that it has found.
type Scrub struct {
	Off    bool   // nothing is scrubbed
	Passes uint64 // completed since the node was opened
	// Began is the start of the current or last pass, and Ended the end of the last completed one. Zero means none.
	Began, Ended time.Time
	// Objects counts the objects that the pass has checked, ObjectsOf estimates their total, and Bytes is what it has read.
	Objects, ObjectsOf, Bytes uint64
	// Skipped counts the objects and listings that the store failed to return in this pass or the previous one. They do not
	// count as damage.
	Skipped uint64
	// Problems lists at most 100 known problems, sorted by object, log and LSN. ProblemsTotal counts all.
	Problems      []ScrubProblem
	ProblemsTotal uint64
}

// PassDuration returns how long a pass takes: an estimate from the progress that the one under way has made by now, or else
// the duration of the last. It is 0 while a pass has no progress to go by, and before the first.
func (s Scrub) PassDuration(now time.Time) time.Duration {
	if !s.Began.After(s.Ended) {
		return s.Ended.Sub(s.Began)
	}
	if s.Objects == 0 {
		return 0
	}
	const longest = 100 * 365 * 24 * time.Hour // so that the product cannot overflow
	done := min(float64(s.Objects)/float64(s.ObjectsOf), 1)
	return time.Duration(min(float64(now.Sub(s.Began))/done, float64(longest)))
}

// Scrub returns the status of this node's scrub.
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
	store := s.cfg.ScrubStore
	if store == nil {
		store = s.cfg.Store
	}
	return scrub.New(scrub.Config{
		Store: store, Meta: s.cfg.Meta, Logger: s.cfg.Logger,
		Cluster: id.Cluster, Node: id.Node, Boot: id.Boot, Stateless: s.cfg.Stateless,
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
