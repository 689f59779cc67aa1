package jobs

import (
	"context"
	"fmt"
	"slices"
	"sync"
)

// Set owns jobs. The zero Set holds none of them back. Add and Try also accept a nil Set, which nobody can hold.
// Safe for concurrent use.
type Set struct {
	mu      sync.Mutex
	held    map[Name]bool
	running map[Name]int // rounds that have begun and not ended
	loops   []*loop
	changed chan struct{} // closed at the next change of the above; nil while nobody waits for one
}

// loop is the state of one job. Set.mu guards it.
type loop struct {
	name      Name
	interrupt context.CancelFunc // ends the current wait; nil before the first
	begun     int                // rounds
	ended     int                // rounds
	stepped   bool               // the next round begins at once, even if the job is held
	exited    bool
}

// Held returns a Set that holds the named jobs, or all if there is no name, from their start.
func Held(names ...Name) *Set {
	s := &Set{}
	s.setHeld(names, true)
	return s
}

// Add registers a job, and returns the function that runs it until ctx ends. The caller must run that in a goroutine.
// Because the two are separate, a Step right after the start of a node finds all its jobs.
func (s *Set) Add(ctx context.Context, job Job) (run func()) {
	if s == nil {
		s = &Set{}
	}
	l := &loop{name: job.Name}
	s.update(func() { s.loops = append(s.loops, l) })
	return func() {
		defer s.update(func() {
			l.exited = true
			s.loops = slices.DeleteFunc(s.loops, func(other *loop) bool { return other == l })
		})
		for s.begin(ctx, l, job.Wait) {
			job.Round(ctx)
			s.update(func() {
				l.ended++
				s.running[l.name]--
			})
		}
	}
}

// begin waits until a round is due and not held, or stepped. It returns false if the job has ended instead.
func (s *Set) begin(ctx context.Context, l *loop, wait func(context.Context) error) (begun bool) {
	waiting, interrupt := context.WithCancel(ctx)
	defer interrupt()
	s.update(func() {
		l.interrupt = interrupt
		if l.stepped {
			interrupt()
		}
	})
	due := wait(waiting) == nil
	if !due && waiting.Err() == nil {
		return false
	}
	_ = s.await(ctx, func() bool { // an error leaves begun false
		begun = ctx.Err() == nil && (l.stepped || due && !s.held[l.name])
		if begun {
			l.stepped = false
			l.begun++
			s.running[l.name]++
		}
		return begun
	})
	return begun
}

// Try runs f as a round of the named job, unless that is held. It is for work that has no loop of its own.
func (s *Set) Try(name Name, f func()) {
	if s == nil {
		s = &Set{}
	}
	var held bool
	s.update(func() {
		held = s.held[name]
		if !held {
			s.running[name]++
		}
	})
	if held {
		return
	}
	defer s.update(func() { s.running[name]-- })
	f()
}

// Hold lets no round of the named jobs begin, or of any if there is no name. It returns when their running rounds have ended.
func (s *Set) Hold(ctx context.Context, names ...Name) error {
	s.setHeld(names, true)
	for _, name := range orAll(names) {
		if err := s.await(ctx, func() bool { return s.running[name] == 0 }); err != nil {
			return fmt.Errorf("wait for the round of the job %q: %w", name, err)
		}
	}
	return nil
}

// Release ends the hold on the named jobs, or on all if there is no name. A round that became due meanwhile begins now.
func (s *Set) Release(names ...Name) { s.setHeld(names, false) }

// Step begins a new round of each job with the name, held or not, and waits for its end. It fails if there is no such
// job, for example because the configuration has turned it off.
func (s *Set) Step(ctx context.Context, name Name) error {
	rounds := make(map[*loop]int)
	s.update(func() {
		for _, l := range s.loops {
			if l.name != name {
				continue
			}
			rounds[l] = l.begun + 1
			l.stepped = true
			if l.interrupt != nil {
				l.interrupt()
			}
		}
	})
	if len(rounds) == 0 {
		return fmt.Errorf("no node runs the job %q", name)
	}
	for l, round := range rounds {
		if err := s.await(ctx, func() bool { return l.ended >= round || l.exited }); err != nil {
			return fmt.Errorf("step the job %q: %w", name, err)
		}
	}
	return nil
}

func (s *Set) setHeld(names []Name, held bool) {
	s.update(func() {
		for _, name := range orAll(names) {
			s.held[name] = held
		}
	})
}

func orAll(names []Name) []Name {
	if len(names) == 0 {
		return all
	}
	return names
}

// update runs f under the lock, and wakes the callers of await.
func (s *Set) update(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held == nil {
		s.held = make(map[Name]bool)
		s.running = make(map[Name]int)
	}
	f()
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// await calls done under the lock, now and after each update, until it returns true or ctx ends.
func (s *Set) await(ctx context.Context, done func() bool) error {
	for {
		s.mu.Lock()
		if done() {
			s.mu.Unlock()
			return nil
		}
		if s.changed == nil {
			s.changed = make(chan struct{})
		}
		changed := s.changed
		s.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
