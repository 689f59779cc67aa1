package reading

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/logservice"
)

var _ logservice.Planner = (*stream)(nil)

// Plan implements logservice.Planner.
func (st *stream) Plan(ctx context.Context, owner any, lsn fragment.LSN) logservice.NextSlice {
	p, sw := st.ahead, st.s.sweep
	st.takeBack()
	st.have = nil
	st.next = lsn
	if !p.driven {
		sw.mu.Lock()
		p.driven, p.group = true, owner
		sw.mu.Unlock()
	}
	if m, err := st.s.meta.Log(st.l.id); err == nil && m.Base.Holds(lsn) {
		return st.planBase(ctx, owner, m)
	}
	st.leaveBase()
	p.seek(lsn)
	if len(p.queue) == 0 {
		uploaded := st.l.Uploaded()
		if lsn >= uploaded || p.lookUp(ctx, lsn, uploaded, plannedMax) != nil {
			return logservice.NextSlice{Ready: true} // Next has the entries in memory, or reports why it has none
		}
	}
	w := p.queue[0]
	sw.mu.Lock()
	defer sw.mu.Unlock()
	p.used = sw.now()
	return logservice.NextSlice{
		Ready: w.row.Lost || w.load != nil && w.load.ready() || w.load == nil && p.isCached(w),
		From:  w.row.TimeMin, To: w.row.TimeMax,
	}
}

// Prefetch implements logservice.Planner.
func (st *stream) Prefetch() {
	if st.cleaned.planned != nil {
		st.cleaned.planned.Prefetch()
		return
	}
	p, sw := st.ahead, st.s.sweep
	if p.eager {
		p.prefetchAll()
		return
	}
	sw.mu.Lock()
	defer sw.mu.Unlock()
	if len(p.queue) > 0 && p.queue[0].load == nil {
		sw.prefetch(p.queue[0])
	}
}
