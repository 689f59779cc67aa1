package health

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// WatchConfig configures a Watch.
type WatchConfig struct {
	// Writers lists the other nodes that renew their leases, and write logs or may get some.
	Writers func() []string
	// Ping returns an error if a node does not answer.
	Ping func(ctx context.Context, identity string) error
	// Every is the pause between pings, and the time limit of one.
	Every time.Duration
	// Patience is how long a writer must fail. It outlasts a take-over, so that a dead or
	// paused writer is never reported.
	Patience time.Duration
}

// Watch finds the writers that this node cannot reach. It pings only after a call of Check, so
// an unused Watch costs nothing. Safe for concurrent use.
type Watch struct {
	WatchConfig
	asked chan struct{}

	mu      sync.Mutex
	failing map[string]failure
}

// NewWatch returns a Watch, which needs Run.
func NewWatch(c WatchConfig) *Watch { return &Watch{WatchConfig: c, asked: make(chan struct{}, 1)} }

type failure struct {
	since, last time.Time
	err         error
}

// Check returns an error that names a writer which has failed every ping for Patience. It does
// not wait: the pings that it causes count in later calls.
func (w *Watch) Check() error {
	select {
	case w.asked <- struct{}{}:
	default:
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, identity := range slices.Sorted(maps.Keys(w.failing)) {
		if f := w.failing[identity]; f.last.Sub(f.since) >= w.Patience {
			return fmt.Errorf("this node has not reached %s, to which it must forward calls, for %v: %w", identity, f.last.Sub(f.since).Round(time.Second), f.err)
		}
	}
	return nil
}

// Run pings after each Check, and for as long as a writer fails. It returns when ctx ends.
func (w *Watch) Run(ctx context.Context) {
	for {
		select {
		case <-w.asked:
		case <-ctx.Done():
			return
		}
		for failing := true; failing; {
			if failing = w.round(ctx); retry.Sleep(ctx, w.Every) != nil {
				return
			}
		}
	}
}

// round pings all writers, and reports whether one failed.
func (w *Watch) round(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, w.Every)
	defer cancel()
	began, writers := time.Now(), w.Writers()
	errs := make([]error, len(writers))
	var wg sync.WaitGroup
	for i, identity := range writers {
		wg.Go(func() { errs[i] = w.Ping(ctx, identity) })
	}
	wg.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	failing := make(map[string]failure)
	for i, identity := range writers {
		if errs[i] == nil {
			continue
		}
		f, ok := w.failing[identity]
		if !ok {
			f.since = began
		}
		f.last, f.err = time.Now(), errs[i]
		failing[identity] = f
	}
	w.failing = failing
	return len(failing) > 0
}
