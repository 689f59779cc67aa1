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
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/internal/chains"
	"github.com/wpd-io/wpd/wal/internal/metadata"
	"github.com/wpd-io/wpd/wal/internal/producers"
	"github.com/wpd-io/wpd/wal/internal/tasks"
)

// logTable holds the logs that this node has used. A log enters it at its first use, and leaves when it is deleted.
// The table passes on to its logs what chains and the metadata report. It attaches no log, and proposes nothing.
type logTable struct {
	meta   *metadata.Client
	tasks  *tasks.Group
	chains *chains.Set
	newLog func(*fsm.Log) *log
	growth growth

	mu   sync.RWMutex
	byID map[fragment.LogID]*log
}

// find returns a log that exists. Errors: ErrDeleted, ErrNotFound.
func (t *logTable) find(ctx context.Context, id fragment.LogID) (*log, error) {
	l, err := t.findHere(id)
	if !notKnownYet(err) {
		return l, err
	}
	if err := t.meta.Confirm(ctx); err != nil {
		return nil, err
	}
	return t.findHere(id)
}

// notKnownYet reports whether an error of findHere may only mean that this node's metadata lags: another node may have
// created the log.
func notKnownYet(err error) bool {
	return errors.Is(err, api.ErrNotFound) && !errors.Is(err, api.ErrDeleted)
}

// findHere returns a log that exists as far as this node knows.
func (t *logTable) findHere(id fragment.LogID) (*log, error) {
	l := t.known(id)
	if err := t.tasks.Err(); err != nil {
		return nil, err
	}
	if l != nil {
		return l, nil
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
	t.mu.Lock()
	defer t.mu.Unlock()
	if l = t.byID[id]; l == nil {
		// It may have been deleted since; then it must not come back.
		if _, err := t.meta.Log(id); err != nil {
			return nil, err
		}
		l = t.newLog(m)
		t.byID[id] = l
	}
	return l, nil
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
	return slices.DeleteFunc(t.all(), func(l *log) bool {
		c := l.currentChain()
		return c == nil || !c.Alive()
	})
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
	if l, err := t.findHere(id); err == nil {
		t.forget(l)
	}
}

// forget drops this node's state of a deleted log.
func (t *logTable) forget(l *log) {
	t.mu.Lock()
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

// population counts the logs on chains of this node, and the producers of all
// that are in use.
func (t *logTable) population() (attached, producers int) {
	for _, l := range t.all() {
		l.mu.Lock()
		if l.chain != nil && l.chain.Alive() {
			attached++
		}
		producers += l.producers.Len()
		l.mu.Unlock()
	}
	return attached, producers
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
