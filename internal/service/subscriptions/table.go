package subscriptions

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/service/shardlog"
)

// table is the subscriptions of a shard, as of an LSN of its log. A round's changes reach it only once they are stored.
type table struct {
	shardlog.Progress
	term          uint64
	subscriptions map[uint64]*stored

	staged     []change
	stagedTerm *uint64
}

type stored struct {
	header
	rows map[rowID]*row
}

func newTable() *table { return &table{subscriptions: map[uint64]*stored{}} }

// Term implements shardlog.TermTable.
func (t *table) Term() uint64 {
	if t.stagedTerm != nil {
		return *t.stagedTerm
	}
	return t.term
}

// SetTerm implements shardlog.TermTable.
func (t *table) SetTerm(term uint64) { t.stagedTerm = &term }

// Changes implements shardlog.Table.
func (t *table) Changes() int { return len(t.staged) + int(bit(t.stagedTerm != nil, 1)) }

// Pending implements shardlog.Table. A snapshot has the subscriptions as they were, and then the round's changes.
func (t *table) Pending() (_ []byte, base fragment.LSN) {
	e := entry{base: t.Base(), term: t.Term(), changes: t.staged}
	if t.SnapshotDue() {
		e.base = t.Tail()
		e.changes = nil
		for _, s := range t.subscriptions {
			e.changes = append(e.changes, s.whole())
		}
		e.changes = append(e.changes, t.staged...)
	}
	return e.encode(), e.base
}

// whole returns a change that creates the subscription. It shares the spans.
func (s *stored) whole() change {
	c := change{action: actionReplace, header: s.header, rows: make([]rowChange, 0, len(s.rows))}
	for _, r := range s.rows {
		c.rows = append(c.rows, rowChange{actionReplace, *r})
	}
	return c
}

// Settle implements shardlog.Table.
func (t *table) Settle(stored bool) {
	if stored {
		t.term = t.Term()
		t.apply(t.staged)
	}
	t.staged = nil
	t.stagedTerm = nil
}

// Replay implements shardlog.Table.
func (t *table) Replay(lsn fragment.LSN, data []byte) (fragment.LSN, error) {
	e, err := decodeEntry(data)
	if err != nil {
		return 0, err
	}
	if e.base == lsn {
		clear(t.subscriptions)
	}
	t.term = e.term
	t.apply(e.changes)
	return e.base, nil
}

// apply keeps the spans of the changes.
func (t *table) apply(changes []change) {
	for _, c := range changes {
		id := c.header.id
		s := t.subscriptions[id]
		switch {
		case c.action == actionRemove:
			delete(t.subscriptions, id)
			continue
		case c.action == actionReplace:
			s = &stored{rows: make(map[rowID]*row, len(c.rows))}
			t.subscriptions[id] = s
		case s == nil: // its creation is lost, and the update's position would skip the rows that went with it
			continue
		}
		if s.warning == lostUpdates && c.action == actionUpdate {
			continue
		}
		s.header = c.header
		for _, r := range c.rows {
			s.applyRow(r)
		}
	}
}

func (s *stored) applyRow(c rowChange) {
	if c.action == actionRemove {
		delete(s.rows, c.id)
		return
	}
	r := s.rows[c.id]
	if r == nil {
		r = new(row)
		s.rows[c.id] = r
	}
	if c.action == actionUpdate {
		r.dropBelow(c.floor)
		c.spans = append(r.spans, c.spans...)
	}
	*r = c.row
}

// lostUpdates is the warning of a subscription that stays as it was before lost entries of its shard. The later
// updates would move its position past rows that are lost. A coordinator replaces the text.
const lostUpdates = "updates of the subscription were lost, so entries that were done may come again"

// Lost implements shardlog.Table.
func (t *table) Lost(uint64) {
	t.term = 0
	for _, s := range t.subscriptions {
		s.warning = lostUpdates
	}
}

// Drop implements shardlog.Table. The coordinator removes what is about deleted logs, once the trash no longer has them.
func (t *table) Drop(func(fragment.LogID) bool) {}

// current returns copies of the subscriptions, with what a recovery has changed in this round.
func (t *table) current() map[uint64]*stored {
	copies := newTable()
	for _, s := range t.subscriptions {
		copies.apply([]change{cloneSpans(s.whole())})
	}
	for _, c := range t.staged {
		c.rows = slices.Clone(c.rows)
		copies.apply([]change{cloneSpans(c)})
	}
	return copies.subscriptions
}

func cloneSpans(c change) change {
	for i := range c.rows {
		c.rows[i].spans = slices.Clone(c.rows[i].spans)
	}
	return c
}
