package cursors

import (
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/service/shardlog"
)

// table is the cursors of a shard, as of an LSN of its log.
type table struct {
	shardlog.Progress
	logs  map[fragment.LogID]map[string]record
	count int
	epoch uint64

	replaced []record // the earlier states of what a round has changed and not stored yet
}

func newTable() *table { return &table{logs: map[fragment.LogID]map[string]record{}} }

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

// Changes implements shardlog.Table.
func (t *table) Changes() int { return len(t.replaced) }

// Settle implements shardlog.Table. The epochs of changes that it takes back stay used.
func (t *table) Settle(stored bool) {
	if !stored {
		for _, r := range slices.Backward(t.replaced) {
			t.put(r)
		}
	}
	t.replaced = nil
}

// Drop implements shardlog.Table.
func (t *table) Drop(deleted func(fragment.LogID) bool) {
	for log, names := range t.logs {
		if deleted(log) {
			t.count -= len(names)
			delete(t.logs, log)
		}
	}
}

// Pending implements shardlog.Table.
func (t *table) Pending() (_ []byte, base fragment.LSN) {
	e := entry{base: t.Base(), epoch: t.epoch}
	if t.SnapshotDue() {
		e.base = t.Tail()
		for _, names := range t.logs {
			e.records = slices.AppendSeq(e.records, maps.Values(names))
		}
	} else {
		for _, r := range t.replaced {
			e.records = append(e.records, t.get(r.key))
		}
	}
	return e.encode(), e.base
}

// Replay implements shardlog.Table.
func (t *table) Replay(lsn fragment.LSN, data []byte) (fragment.LSN, error) {
	e, err := decodeEntry(data)
	if err != nil {
		return 0, err
	}
	if e.base == lsn {
		clear(t.logs)
		t.count = 0
	}
	for _, r := range e.records {
		t.put(r)
	}
	t.epoch = max(t.epoch, e.epoch)
	return e.base, nil
}

// Lost implements shardlog.Table. It skips as many epochs as the entries can have given out.
func (t *table) Lost(entries uint64) { t.epoch += entries * shardlog.RoundCallsMax }
