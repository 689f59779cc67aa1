package adopt

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// storedExtents returns a log's shared extents and its own, each with the log that stored it.
func storedExtents(l *fsm.Log) []fragment.SharedExtent {
	all := slices.Clone(l.Shared())
	for _, x := range l.AllExtents() {
		all = append(all, fragment.SharedExtent{Log: l.ID, Epoch: x.Epoch, Attachment: x.Attachment, First: x.First, End: x.End})
	}
	return all
}

// reachableFork returns f.Fork, which may be nil, without its shared extents on chains that
// are gone. Their LSNs are added to the next extent, where readers find them lost. If no
// shared extent follows, the fork point moves down to the first of them.
func (a *adoption) reachableFork(f foundLog) *fragment.Fork {
	if f.Fork == nil {
		return nil
	}
	fork := *f.Fork
	fork.Shared = nil
	var lostFrom fragment.LSN
	for _, x := range f.Fork.From(f.First) {
		if lostFrom != 0 {
			x.First, lostFrom = lostFrom, 0
		}
		if c, ok := a.Chain(x.Epoch); ok && !c.Retired {
			fork.Shared = append(fork.Shared, x)
			continue
		}
		lostFrom = x.First
		a.report.conflict("log %s (%d): chain %d is gone, and with it entries before LSN %d that the log shared with log %d", f.Name, f.ID, uint64(x.Epoch), x.End, x.Log)
	}
	if lostFrom != 0 {
		fork.At = lostFrom
	}
	return &fork
}
