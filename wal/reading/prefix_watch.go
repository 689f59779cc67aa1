package reading

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// tailWatch looks at each new row and each change of a log once, and wakes only the streams that follow its name. It
// moves the others' points along, so a stream costs nothing while its prefix is idle. The zero value is ready.
type tailWatch struct {
	grown signal // of any chain

	mu       sync.Mutex
	running  bool
	at       *watchedPoint // no waiter has news before it
	waiters  map[string]map[*tailWaiter]bool
	lengths  map[int]int            // how many of the prefixes have each length
	watchers map[fragment.Epoch]int // how many waiters have each chain
}

// watchedPoint is how far the watch has looked. It does not change once it is shared.
type watchedPoint struct {
	next    map[fragment.Epoch]uint64
	epoch   fragment.Epoch // the highest, like log and deleted
	log     fragment.LogID
	deleted uint64
	seen    metadataSeen
}

// tailWaiter is a stream that has all entries before a point.
type tailWaiter struct {
	prefix string
	open   []api.ChainEnd
	woken  chan struct{}
	at     *watchedPoint // the watch's, when the waiter left; nil until then
}

// Grew wakes the streams that follow a prefix. It is called when a chain has a new durable object.
func (s *Service) Grew() { s.watch.grown.notify() }

// join returns nil if the watch has looked beyond the point already. seen is from before the point was made.
func (w *tailWatch) join(s *Service, prefix string, p api.PrefixPoint, seen metadataSeen) *tailWaiter {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.running {
		w.at = &watchedPoint{epoch: p.Epoch, deleted: p.Deleted, seen: seen}
		w.waiters = make(map[string]map[*tailWaiter]bool)
		w.lengths = make(map[int]int)
		w.watchers = make(map[fragment.Epoch]int)
		w.running = true
		s.tasks.Go(func() { w.run(s) })
	}
	passed := func(c api.ChainEnd) bool { return w.at.next[c.Epoch] > c.N }
	if w.at.seen.applied > seen.applied || slices.ContainsFunc(p.Open, passed) {
		return nil
	}
	for _, c := range p.Open {
		w.watchers[c.Epoch]++
		if w.at.next[c.Epoch] == 0 {
			w.at = w.at.with(map[fragment.Epoch]uint64{c.Epoch: c.N})
			w.grown.notify() // the chain may have grown since the point
		}
	}
	waiter := &tailWaiter{prefix: prefix, open: p.Open, woken: make(chan struct{})}
	if w.waiters[prefix] == nil {
		w.waiters[prefix] = make(map[*tailWaiter]bool)
		w.lengths[len(prefix)]++
	}
	w.waiters[prefix][waiter] = true
	return waiter
}

// with returns a copy that also has those of some chains that it lacks.
func (p *watchedPoint) with(chains map[fragment.Epoch]uint64) *watchedPoint {
	joined := *p
	joined.next = maps.Clone(chains)
	maps.Copy(joined.next, p.next)
	return &joined
}

// clear returns a point before which a waiter has no news.
func (w *tailWatch) clear(waiter *tailWaiter) *watchedPoint {
	w.mu.Lock()
	defer w.mu.Unlock()
	if waiter.at != nil {
		return waiter.at
	}
	return w.at
}

// leave ends a wait, unless the watch has.
func (w *tailWatch) leave(waiter *tailWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if waiter.at == nil {
		w.wakeLocked(waiter)
	}
	if len(w.waiters) == 0 {
		w.grown.notify() // ends run
	}
}

func (w *tailWatch) wakeLocked(waiter *tailWaiter) {
	waiter.at = w.at
	close(waiter.woken)
	for _, c := range waiter.open {
		if w.watchers[c.Epoch]--; w.watchers[c.Epoch] == 0 {
			delete(w.watchers, c.Epoch)
		}
	}
	delete(w.waiters[waiter.prefix], waiter)
	if len(w.waiters[waiter.prefix]) > 0 {
		return
	}
	delete(w.waiters, waiter.prefix)
	if w.lengths[len(waiter.prefix)]--; w.lengths[len(waiter.prefix)] == 0 {
		delete(w.lengths, len(waiter.prefix))
	}
}

// run ends when no stream waits.
func (w *tailWatch) run(s *Service) {
	ctx := s.tasks.Context()
	var news watchedNews
	for {
		grown, changed := w.grown.next(), s.meta.Changed()
		from := w.beginLook()
		if from == nil {
			return
		}
		news.names = news.names[:0]
		to := s.lookAtTail(ctx, from, &news)
		w.endLook(to, news)
		select {
		case <-grown:
		case <-changed:
		case <-ctx.Done():
			return // the waiters see that too
		}
	}
}

// beginLook drops the chains that no waiter has. It returns nil if there is no waiter.
func (w *tailWatch) beginLook() *watchedPoint {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.waiters) == 0 {
		w.running = false
		return nil
	}
	if len(w.watchers) < len(w.at.next) {
		at := *w.at
		at.next = maps.Clone(at.next)
		maps.DeleteFunc(at.next, func(e fragment.Epoch, _ uint64) bool { return w.watchers[e] == 0 })
		w.at = &at
	}
	return w.at
}

// watchedNews is what lies between two points of the watch.
type watchedNews struct {
	names []string // of the logs that have new rows, or have changed
	all   bool     // every stream must look for itself
}

func (w *tailWatch) endLook(to *watchedPoint, news watchedNews) {
	w.mu.Lock()
	defer w.mu.Unlock()
	wake := func(prefix string) {
		for waiter := range w.waiters[prefix] {
			w.wakeLocked(waiter)
		}
	}
	if news.all {
		for prefix := range w.waiters {
			wake(prefix)
		}
		w.at = to
		return
	}
	for _, name := range news.names {
		for n := range w.lengths {
			if n <= len(name) {
				wake(name[:n])
			}
		}
	}
	if len(w.at.next) > len(to.next) { // a waiter has added a chain during the look
		to = to.with(w.at.next)
	}
	w.at = to
}

// lookAtTail returns the ends of the watched chains, and sets the news since a point. If all streams must look for
// themselves, the result has no chains. They then also meet any error.
func (s *Service) lookAtTail(ctx context.Context, from *watchedPoint, news *watchedNews) *watchedPoint {
	to := &watchedPoint{next: make(map[fragment.Epoch]uint64, len(from.next))}
	note := func(name string, known bool) {
		if known && !fsm.Internal(name) {
			news.names = append(news.names, name)
		}
	}
	s.meta.View(func(m *fsm.State) {
		to.epoch, to.log = m.HighestEpoch(), m.HighestLog()
		_, to.deleted = fsm.Deletions(m)
		to.seen = seenOf(m)
		changed, unknown, _ := fsm.ChangedLogs(m, from.seen.logs)
		if news.all = unknown || to.epoch != from.epoch || to.seen.level != from.seen.level; news.all {
			return
		}
		for id := range changed {
			note(nameOf(m, id))
		}
	})
	for e, n := range from.next {
		if news.all {
			break
		}
		view, _, err := s.readable(ctx, e)
		if err != nil || view.Sealed != nil {
			news.all = true
			break
		}
		changes := s.reader.Since(view.View, n)
		to.next[e] = max(n, changes.To)
		err = s.eachName(ctx, changes.Open, func(_ fragment.IndexLog, name string, known bool) { note(name, known) })
		news.all = err != nil || len(changes.Indexes) > 0
	}
	if news.all {
		clear(to.next)
	}
	return to
}

// passIdle moves the stream's point, which is between two rounds, up to one before which its prefix has no news.
func (st *prefixStream) passIdle(to *watchedPoint) {
	p := &st.at.From
	p.Open = slices.Clone(p.Open)
	for i, c := range p.Open {
		p.Open[i].N = max(c.N, to.next[c.Epoch])
	}
	p.Log = max(p.Log, to.log)
	p.Deleted = max(p.Deleted, to.deleted)
	if to.seen.applied > st.moves.applied {
		st.moves = to.seen
	}
}

// signal is a broadcast that costs one load while no goroutine waits. The zero value is ready.
type signal struct{ waiting atomic.Pointer[chan struct{}] }

// next returns a channel that the next notify closes.
func (s *signal) next() <-chan struct{} {
	for {
		if c := s.waiting.Load(); c != nil {
			return *c
		}
		c := make(chan struct{})
		if s.waiting.CompareAndSwap(nil, &c) {
			return c
		}
	}
}

func (s *signal) notify() {
	if c := s.waiting.Load(); c != nil && s.waiting.CompareAndSwap(c, nil) {
		close(*c)
	}
}
