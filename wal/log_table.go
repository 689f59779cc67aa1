package wal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/producers"
	"github.com/wpd-io/wpd/wal/tasks"
)

// logTable holds the logs that this node uses. A log enters it when it is acquired, and leaves when it is deleted or evicted.
// The table passes on to its logs what chains and the metadata report. It attaches no log, and proposes nothing.
type logTable struct {
	meta         *metadata.Client
	tasks        *tasks.Group
	chains       *chains.Set
	newLog       func(*fsm.Log) *log
	resumed      func(*log) // starts the upkeep that a log has missed while it was evicted
	anonymousMax int
	grown        chan struct{} // wakes evictUnused
	growth       growth

	mu   sync.RWMutex
	byID map[fragment.LogID]*log
}

// acquire returns a log that exists, which stays in the table until the caller releases it. Errors: ErrDeleted, ErrNotFound.
func (t *logTable) acquire(ctx context.Context, id fragment.LogID) (*log, error) {
	l, err := t.acquireHere(id)
	if !notKnownYet(err) {
		return l, err
	}
	if err := t.meta.Confirm(ctx); err != nil {
		return nil, err
	}
	return t.acquireHere(id)
}

// checkExists returns the errors of acquire, and loads nothing.
func (t *logTable) checkExists(ctx context.Context, id fragment.LogID) error {
	if _, err := t.metadataHere(id); !notKnownYet(err) {
		return err
	}
	if err := t.meta.Confirm(ctx); err != nil {
		return err
	}
	_, err := t.metadataHere(id)
	return err
}

// notKnownYet reports whether an error of metadataHere may only mean that this node's metadata lags: another node may have
// created the log.
func notKnownYet(err error) bool {
	return errors.Is(err, api.ErrNotFound) && !errors.Is(err, api.ErrDeleted)
}

// metadataHere returns the record of a log that exists as far as this node knows.
func (t *logTable) metadataHere(id fragment.LogID) (*fsm.Log, error) {
	if err := t.tasks.Err(); err != nil {
		return nil, err
	}
	var m *fsm.Log
	var highest fragment.LogID
	t.meta.View(func(st *fsm.State) {
		m, _ = st.Log(id)
		highest = st.HighestLog()
	})
	switch {
	case m == nil && id != 0 && id <= highest:
		return nil, fmt.Errorf("log %d: %w", id, api.ErrDeleted)
	case m == nil:
		return nil, fmt.Errorf("log %d: %w", id, api.ErrNotFound)
	}
	return m, nil
}

// acquireHere is acquire for a log that exists as far as this node knows.
func (t *logTable) acquireHere(id fragment.LogID) (*log, error) {
	if err := t.tasks.Err(); err != nil {
		return nil, err
	}
	t.mu.RLock()
	l := t.holdLocked(id)
	t.mu.RUnlock()
	if l != nil {
		return l, nil
	}
	l, resumed, err := t.add(id)
	if resumed {
		t.resumed(l)
	}
	return l, err
}

// holdLocked acquires a log that is in the table, or returns nil.
func (t *logTable) holdLocked(id fragment.LogID) *log {
	l := t.byID[id]
	if l != nil {
		l.read.Hold()
		l.used.Store(true)
	}
	return l
}

// add puts a log into the table, unless it is there, and acquires it.
func (t *logTable) add(id fragment.LogID) (_ *log, resumed bool, _ error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if l := t.holdLocked(id); l != nil {
		return l, false, nil
	}
	m, err := t.metadataHere(id) // under the lock, so that a log that was deleted meanwhile does not come back
	if err != nil {
		return nil, false, err
	}
	l := t.newLog(m)
	resumed = l.resume(m, t.chains, t.anonymousMax)
	t.byID[id] = l
	if len(t.byID) > logbudget.IdleLimits.Resident {
		select {
		case t.grown <- struct{}{}:
		default:
		}
	}
	return t.holdLocked(id), resumed, nil
}

// known returns a log that is in the table already, or nil.
func (t *logTable) known(id fragment.LogID) *log {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byID[id]
}

func (t *logTable) all() []*log {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.byID))
}

// attached returns the logs that are attached to a live chain of this node.
func (t *logTable) attached() []*log {
	return slices.DeleteFunc(t.all(), func(l *log) bool { return !l.isAttached() })
}

// attachedChanged returns the attached logs whose records have changed since a mark. complete is false if the metadata
// cannot tell.
func (t *logTable) attachedChanged(since fsm.Mark) (changed []*log, complete bool, next fsm.Mark) {
	var ids []fragment.LogID
	t.meta.View(func(m *fsm.State) {
		logs, all, mark := fsm.ChangedLogs(m, since)
		complete, next = !all, mark
		if complete {
			for id := range logs {
				ids = append(ids, id)
			}
		}
	})
	for _, id := range ids { // outside the view, because add takes the table's lock before one
		if l := t.known(id); l != nil && l.isAttached() {
			changed = append(changed, l)
		}
	}
	return changed, complete, next
}

// isAttached reports whether the log is on a chain of this node that accepts batches.
func (l *log) isAttached() bool {
	c := l.currentChain()
	return c != nil && c.Alive()
}

// applyMetadata applies a log's metadata m. A nil m means that the log is deleted.
func (t *logTable) applyMetadata(l *log, m *fsm.Log) {
	if m == nil {
		t.forget(l)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.configureLocked(m)
}

// durable publishes a fragment that has become durable. The chain calls it in order, and before it acknowledges anything in
// the fragment.
func (t *logTable) durable(f *fragment.Frozen) {
	defer t.growth.note(f) // once the tails show it
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, a := range f.Directory.Attached {
		if l := t.byID[a.Log]; l != nil {
			l.mu.Lock()
			l.entering = l.entering && l.attachment != a.Attachment
			l.mu.Unlock()
		}
	}
	for i := range f.Directory.States {
		if state := &f.Directory.States[i]; state.Txns != nil && t.byID[state.Log] != nil {
			t.byID[state.Log].read.PublishTxns(state.Txns, true)
		}
	}
	for _, slice := range f.Directory.Slices {
		l := t.byID[slice.Log]
		if l == nil {
			continue // deleted
		}
		l.mu.Lock()
		if l.attachment == slice.Attachment {
			l.read.PublishUploaded(slice.End())
		}
		l.mu.Unlock()
	}
}

// sealed takes the logs off a chain whose seal is committed.
func (t *logTable) sealed(c *chains.Chain) {
	for _, l := range t.all() {
		l.mu.Lock()
		if l.chain == c {
			c.Logs.Add(-1)
			l.loaded = false
			l.chain = nil
			l.attachment = 0
			l.read.SetChain(nil)
			l.read.Wake() // followers continue with the entries before the seal
		}
		l.mu.Unlock()
	}
}

// forgetDeleted is forget for a log that may still exist, or be unknown here.
func (t *logTable) forgetDeleted(id fragment.LogID) {
	if _, gone := t.meta.Log(id); gone == nil {
		return
	}
	if l := t.known(id); l != nil {
		t.forget(l)
	}
}

// forget drops this node's state of a deleted log.
func (t *logTable) forget(l *log) {
	t.mu.Lock()
	if current := t.byID[l.id]; current != nil { // l itself may have been evicted
		l = current
	}
	delete(t.byID, l.id)
	t.mu.Unlock()
	l.mu.Lock()
	c, last := l.chain, l.last
	l.deleted, l.chain = true, nil
	l.read.SetDeleted()
	l.mu.Unlock()
	if c == nil {
		return
	}
	if c.Journaled() { // the trash may keep the log, and a recovery asks for no journals of a deleted log
		c.Writer.Upload(last)
	}
	c.Logs.Add(-1)
	if c.Log != 0 {
		t.chains.Retire(c)
	}
}

// countAttached counts the logs on chains of this node, with the evicted ones.
func (t *logTable) countAttached() (n int) {
	for _, c := range t.chains.Live() {
		n += c.Attached()
	}
	return n
}

// countProducers counts the producers of the logs in the table.
func (t *logTable) countProducers() (n int) {
	for _, l := range t.all() {
		l.mu.Lock()
		n += l.producers.Len()
		l.mu.Unlock()
	}
	return n
}

// fullestProducers returns the highest use among the logs that this node writes. The tables of others are outdated.
func (t *logTable) fullestProducers(used func(*producers.Table) float64) (most float64) {
	for _, l := range t.all() {
		l.mu.Lock()
		if l.chain != nil {
			most = max(most, used(&l.producers))
		}
		l.mu.Unlock()
	}
	return most
}

// fallbacks counts the logs that ask for journals, and are acknowledged from the bucket.
func (t *logTable) fallbacks() (n int) {
	for _, l := range t.attached() {
		if l.fallsBack() {
			n++
		}
	}
	return n
}
