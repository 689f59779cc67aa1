package adopt

import (
	"cmp"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/visibility"
)

// completeFork adds the shared extents that a log's attach record leaves out.
func (a *adoption) completeFork(f *foundLog) {
	if !visibility.LacksExtents(f.Fork, f.First) {
		return
	}
	if a.predecessors == nil {
		a.predecessors = a.findPredecessors()
	}
	var whole bool
	if f.Fork, whole = a.predecessors.Complete(f.Fork, f.First); !whole {
		a.report.conflict("log %s (%d) is a fork, and its oldest entries are lost with the log that stored them", f.Name, f.ID)
	}
}

// findPredecessors looks at the base, which is older than any fork that is adopted, and so has trimmed nothing that one shares.
func (a *adoption) findPredecessors() visibility.Predecessors {
	known := make(visibility.Predecessors)
	for l := range chainmeta.LogsAndTrash(a.in.Base) {
		known.Add(visibility.Extents(l, 0))
	}
	for id, stays := range a.stays {
		l, ok := a.in.Base.Log(id)
		if !ok {
			l = new(describeLog(id, stays).Log)
		}
		last, _ := l.Last()
		since := staysAfter(last, stays)
		extents := visibility.Extents(l, 0)
		for _, x := range extentsOf(since, cmp.Or(last, fsm.Extent{First: l.Fork.Start()})) {
			extents = append(extents, fragment.SharedExtent{Log: id, Epoch: x.Epoch, Attachment: x.Attachment, First: x.First, Key: l.Config.Key})
		}
		known.Add(extents)
	}
	return known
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
			x.First = lostFrom
			lostFrom = 0
		}
		if c, ok := a.state.Chain(x.Epoch); ok && !c.Retired {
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
