package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

const (
	// streamWatchEvery is the pause between two checks of all streams.
	streamWatchEvery = 200 * time.Millisecond
	// cutOffMax is how long a node that cannot check keeps its idle streams. It outlasts an election.
	cutOffMax = 10 * time.Second
)

// streamWatcher ends the streams that are fenced. One goroutine checks all of a node together, while there are any.
type streamWatcher struct {
	fences logservice.FenceChecker

	mu      sync.Mutex
	streams map[*appendStream]struct{}
	end     func() // ends the goroutine, and waits for it
}

// add watches a stream until remove is called.
func (w *streamWatcher) add(s *appendStream) (remove func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.streams) == 0 {
		w.startLocked()
	}
	w.streams[s] = struct{}{}
	return func() { w.remove(s) }
}

func (w *streamWatcher) startLocked() {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { w.run(ctx) })
	w.streams = map[*appendStream]struct{}{}
	w.end = func() {
		cancel()
		running.Wait()
	}
}

func (w *streamWatcher) remove(s *appendStream) {
	w.mu.Lock()
	delete(w.streams, s)
	last := len(w.streams) == 0
	end := w.end
	w.mu.Unlock()
	if last {
		end()
	}
}

func (w *streamWatcher) run(ctx context.Context) {
	checked := time.Now()
	for retry.Sleep(ctx, streamWatchEvery) == nil {
		w.mu.Lock()
		all := slices.Collect(maps.Keys(w.streams))
		w.mu.Unlock()
		err := w.check(ctx, all)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			checked = time.Now()
			continue
		}
		for _, s := range all {
			if errors.Is(err, api.ErrClosed) {
				s.stop(err)
			} else if min(time.Since(checked), s.sinceProgress()) >= cutOffMax {
				s.stop(fmt.Errorf("resume at another node: %w", logservice.ClaimUnanswered(err)))
			}
		}
	}
}

// check stops the streams whose claims have failed for good. An error says that this node cannot check any.
func (w *streamWatcher) check(ctx context.Context, all []*appendStream) error {
	for streams := range slices.Chunk(all, logservice.ClaimsMax) {
		claims := make([]logservice.Claim, len(streams))
		for i, s := range streams {
			claims[i] = s.session.claim()
		}
		result, err := w.fences.CheckFences(ctx, claims, false)
		if err != nil {
			return err
		}
		for i, s := range streams {
			if isFinal(result.Errors[i]) {
				s.stop(result.Errors[i])
			}
		}
	}
	return nil
}

func (s *appendStream) sinceProgress() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.progress)
}
