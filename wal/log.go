package wal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/internal/chains"
	"github.com/wpd-io/wpd/wal/internal/producers"
	"github.com/wpd-io/wpd/wal/internal/reading"
)

// log is one log as this node writes and reads it.
type log struct {
	id    fragment.LogID
	name  string
	keyID fragment.KeyID // zero unless it is encrypted
	read  *reading.Log   // has the durable tail; while chain is set, that changes only under mu

	// gate is held by whoever changes where the log stands beyond a batch:
	// loading, attaching, detaching, opening an exclusive writer. Appends wait
	// for it only when they need to: see shut.
	gate gate

	mu           sync.Mutex
	limits       fragment.Limits
	version      uint64 // of the configuration that limits are of
	wantsJournal bool   // by that configuration
	deleted      bool
	loaded       bool                // the fields below say where the log stands, or stood when it was seen last
	seen         fragment.Attachment // of the last extent when it was loaded
	empty        bool                // the chain of that extent holds nothing of the log
	// chain is the one of this node that the log is attached to, also while
	// that is being sealed; nil if it is on none. Then assigned == durable.
	chain      *chains.Chain
	attachment fragment.Attachment
	generation fragment.Generation // 0: it never was exclusive
	recorded   uint32              // the term in the attach record of the present stay
	released   bool                // ordinary writers share the generation
	assigned   fragment.LSN        // the next LSN to give out; durable <= assigned
	time       fragment.Micros     // of the last batch
	last       uint64              // the latest fragment of chain that holds something of the log
	// entering holds appends back until the bucket has the log's attach record. A recovery
	// from the bucket alone then knows every log that may have lost entries.
	entering  bool
	producers producers.Table
	kafka     producers.Kafka
	stream    streamLog
	cipher    logCipher
	shut      chan struct{} // while not nil, appends wait for its close
	turn      uint64        // counts how often the log was handed over to another node
	tended    time.Time     // when upkeep last did something about it
	load      meter
	accepted  struct{ entries, bytes uint64 }
}

func newLog(s *Service, m *fsm.Log) *log {
	l := &log{
		id: m.ID, name: m.Name, limits: limitsOf(m.Config), version: m.ConfigVersion, wantsJournal: m.Config.Journal,
		keyID: m.Config.Key, gate: make(gate, 1),
	}
	l.read = reading.NewLog(m, logWriter{s, l})
	if m.Fork != nil {
		l.time = m.Fork.Time // times never decrease, across the fork point too
	}
	return l
}

// gate is a lock that one can stop waiting for: who holds it may wait for the
// store. It may be unlocked by another goroutine than the one that locked it.
type gate chan struct{}

func (g gate) lock(ctx context.Context) error {
	select {
	case g <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%w: the log is being attached, handed over, or opened for an exclusive writer: %w", api.ErrUnavailable, ctx.Err())
	}
}

func (g gate) unlock() { <-g }

func limitsOf(c fsm.LogConfig) fragment.Limits {
	return fragment.Limits{EntryBytesMax: int(c.EntryBytesMax)}
}

// configureLocked takes in a log's configuration, unless a later one has overtaken it.
func (l *log) configureLocked(m *fsm.Log) {
	if m.ConfigVersion < l.version {
		return
	}
	if l.wantsJournal != m.Config.Journal {
		l.tended = time.Time{} // it moves at once
	}
	l.version, l.limits, l.wantsJournal = m.ConfigVersion, limitsOf(m.Config), m.Config.Journal
}

// home is the chain of this node that the log is attached to, if any.
func (l *log) home() *chains.Chain {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.chain
}

// latest is the latest fragment that holds something of the log.
func (l *log) latest() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// visit begins a call that is not to bring the log back here after it was
// handed over meanwhile: see back.
func (l *log) visit() (turn uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.turn
}

// back returns an error if the log was handed over since visit.
func (l *log) back(turn uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.turn != turn {
		return fmt.Errorf("log %q was handed over to another node: %w", l.name, api.ErrMoved)
	}
	return nil
}

// close makes appends wait until open.
func (l *log) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shut = make(chan struct{})
}

func (l *log) isShut() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.shut != nil
}

func (l *log) open() {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.shut)
	l.shut = nil
}

// detached takes in that the log's stay on its chain is over, and all of it
// durable. Where the log stands is known until another node attaches it.
func (l *log) detached() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.chain == nil {
		return // deleted
	}
	l.chain.Logs.Add(-1)
	l.loaded, l.seen, l.empty = true, l.attachment, false
	l.chain, l.attachment = nil, 0
	l.read.SetChain(nil)
}

// durable takes in that a fragment became durable. It is called in order, and
// before anything in the fragment is acknowledged.
func (s *Service) durable(f *fragment.Frozen) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, a := range f.Directory.Attached {
		if l := s.logs[a.Log]; l != nil {
			l.mu.Lock()
			l.entering = l.entering && l.attachment != a.Attachment
			l.mu.Unlock()
		}
	}
	for _, slice := range f.Directory.Slices {
		l := s.logs[slice.Log]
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

// log finds a log that exists. Errors: ErrDeleted, ErrNotFound.
func (s *Service) log(ctx context.Context, id fragment.LogID) (*log, error) {
	l, err := s.logHere(id)
	if !unheardOf(err) {
		return l, err
	}
	if err := s.meta.Confirm(ctx); err != nil {
		return nil, err
	}
	return s.logHere(id)
}

// unheardOf says whether an error of logHere is only that this node has not heard of a
// log, which may have been created elsewhere.
func unheardOf(err error) bool {
	return errors.Is(err, api.ErrNotFound) && !errors.Is(err, api.ErrDeleted)
}

// logHere finds a log that exists as far as this node knows.
func (s *Service) logHere(id fragment.LogID) (*log, error) {
	s.mu.RLock()
	l := s.logs[id]
	s.mu.RUnlock()
	if s.tasks.Closed() {
		return nil, api.ErrClosed
	}
	if l != nil {
		return l, nil
	}
	var m *fsm.Log
	var highest fragment.LogID
	s.meta.View(func(st *fsm.State) {
		m, _ = st.Log(id)
		highest = st.HighestLog()
	})
	switch {
	case m == nil && id != 0 && id <= highest:
		return nil, fmt.Errorf("log %d: %w", id, api.ErrDeleted)
	case m == nil:
		return nil, fmt.Errorf("log %d: %w", id, api.ErrNotFound)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if l = s.logs[id]; l == nil {
		// It may have been deleted since; then it must not come back.
		if _, err := s.meta.Log(id); err != nil {
			return nil, err
		}
		l = newLog(s, m)
		s.logs[id] = l
	}
	return l, nil
}

// Limits is what batches of a log are held to, as far as this node has heard.
// It asks nobody: a log that it has not heard of may have been created elsewhere,
// and Append finds out. Errors: ErrDeleted, ErrClosed.
func (s *Service) Limits(id fragment.LogID) (fragment.Limits, error) {
	_, err := s.logHere(id)
	if unheardOf(err) {
		return fragment.Limits{EntryBytesMax: fragment.EntryBytesMax}, nil
	}
	if err != nil {
		return fragment.Limits{}, err
	}
	m, err := s.meta.Log(id)
	if err != nil {
		return fragment.Limits{}, err
	}
	return limitsOf(m.Config), nil
}

// sealed takes the logs off a chain whose seal is committed.
func (s *Service) sealed(c *chains.Chain) {
	for _, l := range s.allLogs() {
		l.mu.Lock()
		if l.chain == c {
			c.Logs.Add(-1)
			l.loaded, l.chain, l.attachment = false, nil, 0
			l.read.SetChain(nil)
			l.read.Wake() // followers go on with what the seal counted
		}
		l.mu.Unlock()
	}
}

func (s *Service) allLogs() []*log {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Collect(maps.Values(s.logs))
}
