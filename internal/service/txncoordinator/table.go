package txncoordinator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/service/shardlog"
)

// entryVersion begins each entry of a shard; docs/internals/format/logs.md, "Transactional ids".
const entryVersion = 1

// table is the rows of a shard. It implements shardlog.TermTable.
type table struct {
	shardlog.Progress
	term uint64 // the attachment under which the coordinator writes the log
	rows map[string]*row

	// What the current round has changed, and how to take that back if the round is not stored.
	changes []*row
	undo    []func()
}

func newTable() *table { return &table{rows: map[string]*row{}} }

// put replaces or removes the row of an id.
func (t *table) put(r *row) {
	if r.exists() {
		t.rows[r.id] = r
	} else {
		delete(t.rows, r.id)
	}
}

// set is put as a change of the round.
func (t *table) set(r *row) {
	old := cmp.Or(t.rows[r.id], &row{id: r.id})
	t.put(r)
	t.changes = append(t.changes, r)
	t.undo = append(t.undo, func() { t.put(old) })
}

func (t *table) Term() uint64 { return t.term }

func (t *table) SetTerm(term uint64) {
	old := t.term
	t.term = term
	t.undo = append(t.undo, func() { t.term = old })
}

func (t *table) Changes() int { return len(t.undo) }

func (t *table) Settle(stored bool) {
	if !stored {
		for _, undo := range slices.Backward(t.undo) {
			undo()
		}
	}
	t.changes, t.undo = nil, nil
}

func (t *table) Pending() ([]byte, fragment.LSN) {
	base, rows := t.Base(), t.changes
	if t.SnapshotDue() || len(rows) > len(t.rows) {
		base, rows = t.Tail(), slices.Collect(maps.Values(t.rows))
	}
	c := &codec{b: []byte{entryVersion}}
	number(c, &base)
	number(c, &t.term)
	for _, r := range rows {
		c.row(r)
	}
	return c.b, base
}

func (t *table) Replay(lsn fragment.LSN, entry []byte) (base fragment.LSN, _ error) {
	if len(entry) == 0 || entry[0] != entryVersion {
		return 0, fmt.Errorf("it does not begin with the version %d", entryVersion)
	}
	c := &codec{b: entry[1:], decoding: true}
	number(c, &base)
	number(c, &t.term)
	if base == lsn {
		clear(t.rows)
	}
	for len(c.b) > 0 {
		r := new(row)
		c.row(r)
		t.put(r)
	}
	return base, c.err
}

// Drop keeps deleted participants. They count as having every decision, and leave a row when it is idle.
func (t *table) Drop(func(fragment.LogID) bool) {}

// Lost fences the coordinator, and the next one fences all producers.
func (t *table) Lost(uint64) {
	t.term = 0
	t.markRestored(t.put)
}

// SetBack does the same after a recovery, which may also have set the attachments back.
func (t *table) SetBack(shardlog.Limit) error {
	t.SetTerm(0)
	t.markRestored(t.set)
	return nil
}

func (t *table) markRestored(put func(*row)) {
	for _, r := range t.rows {
		next := *r
		next.restored = true
		put(&next)
	}
}

// Stored returns the ids that the nodes will load after a recovery, for its report.
func Stored(ctx context.Context, logs positions.Offline) (all []positions.TransactionalID, _ error) {
	err := shardlog.Stored(ctx, logs, noun, newTable, func(t *table) {
		for id, r := range t.rows {
			all = append(all, positions.TransactionalID{Name: id, Producer: r.producer.ID, Last: r.last.public(), Participants: new(r.participants)})
		}
	})
	return all, err
}
