package wpd

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/contract/fencing"
)

const (
	// watchEvery is the pause between two checks of all watched writers.
	watchEvery = 200 * time.Millisecond
	// watchOldNodeEvery replaces it while the node runs an earlier release, until that is upgraded.
	watchOldNodeEvery = 10 * time.Second
)

// watchedWriters are a client's writers whose Done was called. One goroutine checks them all, with one
// call at a time. Client.mu guards the set and running.
type watchedWriters struct {
	set     map[*Writer]struct{}
	running bool
	wg      sync.WaitGroup
}

// watch has a writer checked until it ends.
func (c *Client) watch(w *Writer) {
	checker, ok := c.service.(fencing.Checker)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !ok || c.closed {
		return
	}
	if !c.watched.running {
		c.watched.set = map[*Writer]struct{}{}
		c.watched.running = true
		c.watched.wg.Go(func() { c.checkWatched(checker) })
	}
	c.watched.set[w] = struct{}{}
}

// checkWatched returns when no watched writer is open.
func (c *Client) checkWatched(checker fencing.Checker) {
	warned := false
	for writers := c.openWatched(); len(writers) > 0; writers = c.openWatched() {
		pause := watchEvery
		if err := c.checkRound(checker, writers); errors.Is(err, ErrInvalid) {
			if !warned && c.logger != nil {
				c.logger.Warn("an idle writer will not learn that it was fenced", "err", err)
			}
			warned = true
			pause = watchOldNodeEvery
		}
		if retry.Sleep(c.reads, pause) != nil {
			return // the client is closed
		}
	}
}

// checkRound checks each writer once. It stops at a call that fails.
func (c *Client) checkRound(checker fencing.Checker, all []*Writer) error {
	for writers := range slices.Chunk(all, fencing.ClaimsMax) {
		claims := make([]fencing.Claim, len(writers))
		for i, w := range writers {
			claims[i], _ = w.claim() // without the producer, it still covers the log
		}
		if _, err := checkWriters(c.reads, checker, writers, claims, false); err != nil {
			return err
		}
	}
	return nil
}

// openWatched drops the writers that have ended, and returns the others. If there are none, the caller must return.
func (c *Client) openWatched() []*Writer {
	c.mu.Lock()
	defer c.mu.Unlock()
	for w := range c.watched.set {
		select {
		case <-w.stopped:
			delete(c.watched.set, w)
		default:
		}
	}
	c.watched.running = len(c.watched.set) > 0
	return slices.Collect(maps.Keys(c.watched.set))
}
