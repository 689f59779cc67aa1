package wal

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/reading"
	"github.com/wpd-io/wpd/wal/tasks"
	"github.com/wpd-io/wpd/wal/topics"
)

// leaseCheckEvery is how soon waiting consumers are sent away from a node that is cut off.
const leaseCheckEvery = time.Second

// Watch implements topics.Local.
func (t *localTopics) Watch() topics.Watcher { return t.watchers.add() }

// freeDeleted drops deleted topics from the catalog, and forgotten logs from the watchers.
func (t *localTopics) freeDeleted() {
	t.Catalog.FreeDeleted()
	t.watchers.freeDeleted()
}

// watcherSet holds the open watchers, finds the bounds of logs for them, and wakes them when the metadata change.
type watcherSet struct {
	meta   *metadata.Client
	tasks  *tasks.Group
	chains *chains.Set
	reads  *reading.Service
	logs   *logTable

	watching sync.Once // starts watchWaited

	mu   sync.Mutex
	open map[*watcher]bool
}

func (s *watcherSet) add() *watcher {
	s.watching.Do(func() { s.tasks.Go(s.watchWaited) })
	w := &watcher{set: s, changed: make(chan struct{}, 1), logs: make(map[fragment.LogID]*watched)}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = make(map[*watcher]bool)
	}
	s.open[w] = true
	return w
}

func (s *watcherSet) remove(w *watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, w)
}

func (s *watcherSet) freeDeleted() {
	s.mu.Lock()
	open := maps.Clone(s.open)
	s.mu.Unlock()
	for w := range open {
		w.freeDeleted()
	}
}

// watcher implements topics.Watcher.
type watcher struct {
	set     *watcherSet
	changed chan struct{}

	mu   sync.Mutex
	logs map[fragment.LogID]*watched // nil once it is closed
}

// watched is one look at a log. It is registered before the look, so no change is missed.
type watched struct {
	log      *log
	changed  chan<- struct{}
	woken    atomic.Bool
	bounds   topics.Bounds // guarded by watcher.mu; zero until the look has succeeded
	unfollow func()        // guarded by watcher.mu; nil unless another node writes the log
}

// isCurrent reports whether the look has succeeded, and the log has not changed since. The caller holds watcher.mu.
func (x *watched) isCurrent() bool { return x.bounds.Tail != 0 && !x.woken.Load() }

func (x *watched) stop() {
	x.log.read.StopNotify(x)
	x.log.release()
	if x.unfollow != nil {
		x.unfollow()
	}
}

// Wake implements reading.Waker.
func (x *watched) Wake() {
	x.woken.Store(true)
	select {
	case x.changed <- struct{}{}:
	default:
	}
}

func (w *watcher) Changed() <-chan struct{} { return w.changed }

func (w *watcher) Bounds(ctx context.Context, id fragment.LogID) (topics.Bounds, error) {
	return w.look(ctx, id, false)
}

func (w *watcher) Follow(ctx context.Context, id fragment.LogID) (topics.Bounds, error) {
	return w.look(ctx, id, true)
}

func (w *watcher) look(ctx context.Context, id fragment.LogID, follow bool) (topics.Bounds, error) {
	w.mu.Lock()
	if x := w.logs[id]; x != nil && x.isCurrent() && (follow || !x.bounds.Followed) {
		defer w.mu.Unlock()
		return x.bounds, nil
	}
	w.mu.Unlock()
	l, err := w.set.logs.acquire(ctx, id)
	if err == nil {
		defer l.release()
	}
	x := w.replace(id, l)
	switch {
	case err != nil:
		return topics.Bounds{}, err
	case x == nil:
		return topics.Bounds{}, api.ErrClosed
	}
	b, err := w.set.bounds(ctx, l, follow)
	w.mu.Lock()
	defer w.mu.Unlock()
	x.bounds = b
	if b.Followed && w.logs[id] == x {
		x.unfollow = l.read.KeepFollowing()
	}
	return b, err
}

// replace drops the last look at a log, and registers a new one unless l is nil.
func (w *watcher) replace(id fragment.LogID, l *log) *watched {
	w.mu.Lock()
	defer w.mu.Unlock()
	if old := w.logs[id]; old != nil {
		old.stop()
	}
	if l == nil || w.logs == nil {
		delete(w.logs, id)
		return nil
	}
	x := &watched{log: l, changed: w.changed}
	w.logs[id] = x
	l.read.Hold()
	l.read.Notify(x)
	return x
}

// freeDeleted drops the looks at deleted logs, whose deletion has woken the watcher. A consumer does not ask for
// them again, and its connection may last for years.
func (w *watcher) freeDeleted() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for id, x := range w.logs {
		if x.log.read.Deleted() {
			x.stop()
			delete(w.logs, id)
		}
	}
}

func (w *watcher) Close() {
	w.set.remove(w)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range w.logs {
		x.stop()
	}
	w.logs = nil
}

// bounds returns the bounds of a log that this node writes, or that no node does. With follow,
// another node may write it.
func (s *watcherSet) bounds(ctx context.Context, l *log, follow bool) (topics.Bounds, error) {
	at, err := s.chains.Locate(l.id)
	elsewhere := s.chains.Elsewhere(at)
	_, unsealed := s.reads.AwaitsSeal(l.read)
	switch {
	case err != nil:
		return topics.Bounds{}, err
	case elsewhere != nil && !follow:
		return topics.Bounds{}, elsewhere
	case unsealed, elsewhere == nil && at.Chain != nil && at.Chain.Node != s.meta.Self.Node:
		return topics.Bounds{}, errLogMoving
	case s.leaseLapsed():
		return topics.Bounds{}, fmt.Errorf("%w: this node's lease has expired, so another may write the log", api.ErrUnavailable)
	}
	ctx, cancel := context.WithTimeout(ctx, metadata.Timeout)
	defer cancel()
	tail, _, err := s.reads.Tail(ctx, l.read, api.Level{})
	if err != nil {
		return topics.Bounds{}, err
	}
	return topics.Bounds{First: at.Log.Start(), Tail: tail, Unstable: tail - l.read.Stable(at.Log, tail), Followed: elsewhere != nil}, nil
}

func (s *watcherSet) leaseLapsed() bool {
	c := s.chains.Shared()
	return c != nil && !s.meta.LeaseHeld(c.Epoch)
}

// waitedFacts is what watcherSet.bounds depends on beside the tail. The metadata replace a record when it changes.
type waitedFacts struct {
	log    *fsm.Log
	state  fsm.ChainState
	lapsed bool
}

// watchWaited wakes the watchers of the logs that were trimmed, moved or deleted.
func (s *watcherSet) watchWaited() {
	tick := time.NewTicker(leaseCheckEvery)
	defer tick.Stop()
	var seen map[*log]waitedFacts
	var lastApplied uint64
	var lastLapsed bool
	s.meta.Watch(tick.C, watchLogsPause, metadata.WatchShare, func() {
		var applied uint64
		s.meta.View(func(m *fsm.State) { applied = m.AppliedIndex() })
		lapsed := s.leaseLapsed()
		if applied == lastApplied && lapsed == lastLapsed {
			return
		}
		lastApplied, lastLapsed = applied, lapsed
		next := make(map[*log]waitedFacts, len(seen))
		for _, l := range s.logs.all() {
			if !l.read.Notifies() {
				continue
			}
			facts := waitedFacts{lapsed: lapsed}
			if at, err := s.chains.Locate(l.id); err != nil {
				s.logs.forget(l)
				continue
			} else if facts.log = at.Log; at.Chain != nil {
				facts.state = at.Chain.State
			}
			if next[l] = facts; facts != seen[l] {
				l.read.Wake()
			}
		}
		seen = next
	})
}
