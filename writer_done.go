package wpd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/logservice"
)

// confirmWait is how long Confirm asks. It outlasts an election and a take-over.
const confirmWait = 15 * time.Second

// Done returns a channel that is closed when the writer has ended, and accepts no more appends. Err then says
// why. Earlier appends still get their own outcomes, and Close is still needed.
//
// From the first call on, the client asks the service about the writer five times a second. So an idle writer
// learns that it was fenced, that its log or its named producer was deleted, that its token is no longer valid, or
// that its embedded node has failed.
//
// Done is a notice, not a lease. The channel is closed only after the next writer has started, and is not
// closed while no node can be reached. Before a primary answers a read from its own state, it must call
// Confirm.
func (w *Writer) Done() <-chan struct{} {
	w.watchOnce.Do(func() { w.client.watch(w) })
	return w.stopped
}

// Err returns nil until the writer has ended, and then the error that further appends get: see Writer. After Close
// that is ErrClosed, unless the writer had ended before. Err does not ask the service; Done and Confirm do.
func (w *Writer) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// Confirm returns nil if the writer was still unfenced at some moment during the call. For an exclusive writer,
// no successor had been opened by then. A primary that calls it after a read request has arrived may therefore
// answer from its own state. It costs about as much as a Linearizable tail, and stores nothing.
//
// If the writer has ended, or ends as a result of this call, Confirm returns Err. Other errors leave the
// writer open, such as ErrUnavailable (no leader has confirmed it within 15 seconds, or before ctx ended).
func (w *Writer) Confirm(ctx context.Context) error {
	if err := w.Err(); err != nil {
		return err
	}
	if err := w.client.check(); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, confirmWait)
	defer cancel()
	for n := 0; ; n++ {
		err := w.confirmOnce(limited)
		if ended := w.Err(); ended != nil {
			return ended
		}
		if err == nil || kindOf(err) == refused {
			return err
		}
		if retry.Sleep(limited, backoff.Jittered(n)) == nil {
			continue
		}
		if ctx.Err() != nil {
			return fmt.Errorf("confirm the writer: %w: %w", ErrUnavailable, ctx.Err())
		}
		return fmt.Errorf("confirm the writer: %w for %v: %v", ErrUnavailable, confirmWait, err)
	}
}

var errReopening = errors.New("the writer is opening its producer again")

func (w *Writer) confirmOnce(ctx context.Context) error {
	claim, whole := w.claim()
	if !whole {
		return errReopening
	}
	failures, _ := w.client.checkWriters(ctx, []*Writer{w}, []logservice.Claim{claim}, true) // the call's error is in failures too
	return failures[0]
}

// claim returns what the service must check. While the writer raises its own producer's epoch, it does not
// know that epoch. The claim then lacks the producer, and whole is false.
func (w *Writer) claim() (c logservice.Claim, whole bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.claimLocked()
}

func (w *Writer) claimLocked() (c logservice.Claim, whole bool) {
	p := &w.pipeline
	c = logservice.Claim{Log: w.log, Generation: p.generation}
	if p.name == "" {
		return c, true
	}
	if p.raisingTo != 0 {
		return c, false
	}
	c.Producer, c.Epoch = p.id, p.epoch
	return c, true
}

// checkWriters checks a claim of each writer, and ends the writers whose failure is final. If the call
// fails, its error is the failure of each.
func (c *Client) checkWriters(ctx context.Context, writers []*Writer, claims []logservice.Claim, confirm bool) (failures []error, err error) {
	result, err := c.service.CheckFences(ctx, claims, confirm)
	for i, w := range writers {
		failure := err
		if err == nil {
			failure = result.Errors[i]
		}
		if k := kindOf(failure); k == fatal || k == unknownProducer || errors.Is(failure, ErrClosed) {
			w.endChecked(ctx, claims[i], failure, result.Incarnation)
		}
		failures = append(failures, failure)
	}
	return failures, err
}

// endChecked ends the writer because a claim has failed for good. The batches in flight may have been stored before
// that, so they go on to their own answers.
func (w *Writer) endChecked(ctx context.Context, claim logservice.Claim, cause error, incarnation uint64) {
	w.mu.Lock()
	ack := w.pipeline.lastAck
	producerGone := errors.Is(cause, ErrUnknownProducer)
	if producerGone {
		cause = w.pipeline.producerGone(cause)
	}
	w.mu.Unlock()

	// As in endRefusedLocked, the caller must learn of entries that a restore has lost.
	restored := errs.Has[*FencedError](cause) && ack.Incarnation != 0 && ack.Incarnation != incarnation
	if ack.To != 0 && (producerGone || restored) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fenceCheckWait)
		defer cancel()
		if loss := w.checkStored(ctx, ack); errs.Has[*DataLossError](loss) {
			cause = fmt.Errorf("the writer has ended, because entries that it appended are lost: %w (%w)", loss, cause)
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if now, _ := w.claimLocked(); now != claim || w.err != nil {
		return // the fence may be the writer's own new epoch
	}
	w.stopLocked(cause)
	w.signal()
	if errors.Is(cause, ErrClosed) {
		w.cancel() // a failed node would leave the batches without an answer for ever
	}
}

// watchEvery is the pause between two checks of all watched writers.
const watchEvery = 200 * time.Millisecond

// watchedWriters are a client's writers whose Done was called. One goroutine checks them all, with one
// call at a time. Client.mu guards the set and running.
type watchedWriters struct {
	set     map[*Writer]struct{}
	running bool
	wg      sync.WaitGroup
}

// watch has a writer checked until it ends.
func (c *Client) watch(w *Writer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	if !c.watched.running {
		c.watched.set = map[*Writer]struct{}{}
		c.watched.running = true
		c.watched.wg.Go(c.checkWatched)
	}
	c.watched.set[w] = struct{}{}
}

// checkWatched returns when no watched writer is open.
func (c *Client) checkWatched() {
	for writers := c.openWatched(); len(writers) > 0; writers = c.openWatched() {
		c.checkRound(writers)
		if retry.Sleep(c.reads, watchEvery) != nil {
			return // the client is closed
		}
	}
}

// checkRound checks each writer once. It stops at a call that fails.
func (c *Client) checkRound(all []*Writer) {
	for writers := range slices.Chunk(all, logservice.ClaimsMax) {
		claims := make([]logservice.Claim, len(writers))
		for i, w := range writers {
			claims[i], _ = w.claim() // without the producer, it still covers the log
		}
		if _, err := c.checkWriters(c.reads, writers, claims, false); err != nil {
			return // the next round asks again
		}
	}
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
