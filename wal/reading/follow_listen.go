package reading

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/tasks"
)

const (
	// feedTimeout is the silence after which a feed counts as broken. A writer sends a message at least every
	// 10 seconds.
	feedTimeout = 25 * time.Second
	// walkGrace is how long the node waits for the first feed before it reads the bucket instead.
	walkGrace = 250 * time.Millisecond
	// walkTimeout bounds one walk.
	walkTimeout = time.Minute
	// followPauseMax bounds the pause before the node reopens a feed or reads the bucket again.
	followPauseMax = 5 * time.Second
)

var followBackoff = retry.Backoff{Min: tasks.Backoff.Min, Max: followPauseMax}

// listen receives the feed of the chain's writer. It reopens a broken feed after an exponential backoff,
// and only once a reader waits.
func (f *follow) listen() {
	for n := 0; f.ctx.Err() == nil; n++ {
		begun := time.Now()
		err := f.receiveFeed()
		f.setLive(false)
		if f.ctx.Err() != nil {
			return
		}
		if time.Since(begun) > followPauseMax {
			n = 0
		}
		f.s.meta.Logger.Debug("the feed of a chain broke", "chain", f.epoch, "node", f.node, "try", n, "err", err)
		f.s.BrokenFeeds.Add(1)
		if !f.pause(n) || !f.wanted() {
			return
		}
	}
}

// receiveFeed opens one feed, and applies its messages until it breaks.
func (f *follow) receiveFeed() (err error) {
	var subscribing sync.WaitGroup
	defer subscribing.Wait()
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	watchdog := time.AfterFunc(feedTimeout, cancel)
	defer watchdog.Stop()
	f.chain.Begin(time.Now())
	in, err := f.s.cfg.Peers.Follow(ctx, f.node, f.epoch)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, in.Close()) }()
	for caughtUp := false; ; {
		message, err := in.Next()
		if err != nil {
			return err
		}
		watchdog.Reset(feedTimeout)
		complete, err := f.chain.Take(message, time.Now())
		if err != nil {
			return fmt.Errorf("from node %s: %w", f.node, err)
		}
		if complete && !caughtUp {
			caughtUp = true
			f.setLive(true)
			f.fill()
			subscribing.Go(func() { f.interest.Send(ctx, f.s.cfg.Peers, f.node, f.epoch, f.s.meta.Logger) })
		}
	}
}

// walkLoop polls the bucket for durable objects while a reader waits and there is no live feed.
func (f *follow) walkLoop() {
	for f.needWalk() {
		if f.canHaveFeed() && !f.grace() {
			continue // a feed began
		}
		for n := 0; f.mustWalk(); n++ {
			if err := f.walked(f.ctx); err != nil && f.ctx.Err() == nil {
				f.s.meta.Logger.Warn("look for what is durable of a chain", "chain", f.epoch, "node", f.node, "err", err)
			}
			if !f.pause(n) {
				return
			}
		}
	}
}

// canHaveFeed reports whether the chain can have a feed, which needs a writer on another node.
func (f *follow) canHaveFeed() bool { return f.s.cfg.Peers != nil && f.node != f.s.meta.Self.Node }

// walk reads the chain's new objects from the bucket once. It runs as a round of f.walks.
func (f *follow) walk() error {
	ctx, cancel := context.WithTimeout(f.ctx, walkTimeout)
	defer cancel()
	f.s.Walks.Add(1)
	err := f.s.meta.RetryStale(ctx, func() error {
		c := f.s.meta.Note(f.epoch)
		if c.Chain == nil || c.State == fsm.ChainSealed { // what lies behind its cuts may be collected
			f.cancel()
			return errUnfollowed
		}
		f.chain.Committed(slices.Clone(c.Cuts))
		return f.walkOnce(ctx, func(ctx context.Context) error { return f.s.checkWalk(ctx, c) })
	})
	if _, _, known := f.chain.Current(); known {
		f.fill()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.walkErr = err
	return err
}

func (f *follow) fill() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.full {
		f.full = true
		close(f.filled)
	}
}

func (f *follow) setLive(live bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.live != live {
		f.live = live
		f.signalLocked()
	}
}

// until waits for cond, which it calls with f.mu held. It returns false if the node stops following the
// chain.
func (f *follow) until(cond func() bool) bool {
	for {
		f.mu.Lock()
		ok, changed := cond(), f.changed
		f.mu.Unlock()
		if f.ctx.Err() != nil || ok {
			return f.ctx.Err() == nil
		}
		select {
		case <-changed:
		case <-f.ctx.Done():
		}
	}
}

// wanted blocks until a call waits for the chain. It returns false if the node stops following the chain.
func (f *follow) wanted() bool { return f.until(func() bool { return f.waiting > 0 }) }

// needWalk blocks until a call waits and there is no live feed. It returns false if the node stops
// following the chain, or knows the chain's end.
func (f *follow) needWalk() bool { return f.until(f.mustWalkLocked) && !f.chain.Ended() }

func (f *follow) mustWalkLocked() bool { return f.waiting > 0 && !f.live }

// mustWalk reports whether needWalk's condition holds now.
func (f *follow) mustWalk() bool {
	f.mu.Lock()
	mustWalk := f.mustWalkLocked()
	f.mu.Unlock()
	return mustWalk && f.ctx.Err() == nil && !f.chain.Ended()
}

// grace gives the first feed time to start, and reports whether the bucket must still be read.
func (f *follow) grace() bool {
	t := time.NewTimer(walkGrace)
	defer t.Stop()
	select {
	case <-f.filled:
	case <-t.C:
	case <-f.ctx.Done():
	}
	return f.mustWalk()
}

// pause waits before the n-th try. It returns false if the node stops following the chain.
func (f *follow) pause(n int) bool { return retry.Sleep(f.ctx, followBackoff.Delay(n)) == nil }

// walked waits for a walk that begins after the call. Concurrent callers share it.
func (f *follow) walked(ctx context.Context) error {
	_, err := f.walks.do(ctx, f.s.tasks, func() (struct{}, error) { return struct{}{}, f.walk() })
	return err
}
