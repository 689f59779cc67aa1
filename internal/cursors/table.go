package cursors

import (
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cursors/positions"
)

// A snapshot is due after deltasMin other entries, if these have a quarter of its size, and after
// deltasMax in any case. That bounds both the bytes written and the entries that a take-over reads.
const (
	deltasMin = 32
	deltasMax = 1024
)

// table is the cursors of a shard, as of an LSN of its log.
type table struct {
	logs  map[fragment.LogID]map[string]record
	count int
	epoch uint64

	tail       fragment.LSN // all entries before it are applied
	base       fragment.LSN // of the newest snapshot; 0: the next entry must be one
	baseBytes  int
	deltaBytes int // since base

	replaced []record // the earlier states of what a round has changed and not stored yet

	checked  bool                // no cursor is beyond what a recovery kept: see setBack
	recovery *positions.Recovery // that came after the last entry; nil: none is known
}

func newTable() *table { return &table{logs: map[fragment.LogID]map[string]record{}, tail: 1} }

func (t *table) get(k key) record {
	r := t.logs[k.log][k.name]
	r.key = k
	return r
}

func (t *table) put(r record) {
	names := t.logs[r.log]
	if names == nil {
		names = map[string]record{}
		t.logs[r.log] = names
	}
	t.count -= len(names)
	if names[r.name] = r; r.next == 0 {
		delete(names, r.name)
	}
	if t.count += len(names); len(names) == 0 {
		delete(t.logs, r.log)
	}
}

// change is put, such that the round stores or undoes it.
func (t *table) change(r record) {
	t.replaced = append(t.replaced, t.get(r.key))
	t.put(r)
}

// undo takes back the round's changes. Its epochs stay used.
func (t *table) undo() {
	for _, r := range slices.Backward(t.replaced) {
		t.put(r)
	}
	t.replaced = nil
}

// drop forgets the cursors of deleted logs. Log ids are never reused, so no entry records that.
func (t *table) drop(deleted func(fragment.LogID) bool) {
	for log, names := range t.logs {
		if deleted(log) {
			t.count -= len(names)
			delete(t.logs, log)
		}
	}
}

func (t *table) snapshotDue() bool {
	deltas := t.tail - t.base - 1
	return t.base == 0 || deltas >= deltasMax || deltas >= deltasMin && t.deltaBytes >= t.baseBytes/4
}

// pending returns the entry that stores the round's changes.
func (t *table) pending() entry {
	e := entry{base: t.base, epoch: t.epoch}
	if t.snapshotDue() {
		e.base = t.tail
		for _, names := range t.logs {
			e.records = slices.AppendSeq(e.records, maps.Values(names))
		}
		return e
	}
	for _, r := range t.replaced {
		e.records = append(e.records, t.get(r.key))
	}
	return e
}

// replay takes in a stored entry of so many bytes.
func (t *table) replay(lsn fragment.LSN, e entry, bytes int) {
	if e.base == lsn {
		clear(t.logs)
		t.count = 0
	}
	for _, r := range e.records {
		t.put(r)
	}
	t.stored(lsn, e, bytes)
}

// stored notes that the table is as of this entry.
func (t *table) stored(lsn fragment.LSN, e entry, bytes int) {
	t.tail, t.epoch, t.replaced = lsn+1, max(t.epoch, e.epoch), nil
	t.recovery = nil
	if t.deltaBytes += bytes; e.base == lsn {
		t.base, t.baseBytes, t.deltaBytes = lsn, bytes, 0
	}
}
