package kafka

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/records"
)

// The log service leaves aborted records out, so a response never lists aborted transactions.

// held reports whether a committed consumer must wait for an open transaction.
func (f *fetching) held(p *fetchPart) bool {
	return f.session.committed && p.next >= p.bounds.Tail-p.bounds.Unstable && p.next <= p.bounds.Tail
}

// reach raises the bounds to what a read has shown. A committed read passes no open transaction.
func (f *fetching) reach(p *fetchPart, tail fragment.LSN) {
	stable := p.bounds.Tail - p.bounds.Unstable
	p.bounds.Tail = max(p.bounds.Tail, tail, p.next)
	if f.session.committed && len(p.data) > 0 {
		stable = max(stable, p.next)
	} else if !f.session.committed && p.bounds.Unstable == 0 {
		stable = p.bounds.Tail
	}
	p.bounds.Unstable = p.bounds.Tail - stable
}

// addMarker moves the consumer past a range without records for it, with a marker at the last offset.
func (f *fetching) addMarker(p *fetchPart, g records.Range) {
	room := min(p.room, f.room)
	p.full = records.MarkerLen > room && f.bytes > 0
	if p.full || !f.reserve(2*records.MarkerLen) {
		return
	}
	p.grow(records.MarkerLen, room)
	commits := !g.Batch.Marker() || g.Batch.Commits()
	p.data = records.AppendMarker(p.data, g.To-1, g.Batch.Time(), commits)
	f.count(p, records.MarkerLen, g.To)
}
