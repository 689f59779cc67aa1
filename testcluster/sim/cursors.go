package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/wpd-io/wpd"
)

const (
	consumed      = "consumed" // the log whose entries expire at once, unless its cursor holds them
	cursorName    = "consumer"
	consumerPause = 6 * time.Second // at most, between two steps
	commitsMin    = 10

	cursorCommits = "commits of a cursor"
	cursorFences  = "fenced commits"
)

// consumer reads a log at a cursor, through changing nodes. It checks that no acknowledged commit
// is lost, that an old reader cannot commit, and that nothing is trimmed before it is consumed.
type consumer struct {
	w      *world
	log    *wpd.Log
	writer *wpd.Writer

	reader, fenced *wpd.CursorReader // nil: none
	acked, tried   wpd.LSN           // the cursor lies between them
	commits        int
}

// newConsumer creates the log and its cursor.
func newConsumer(ctx context.Context, w *world) (c *consumer, err error) {
	c = &consumer{w: w, acked: 1, tried: 1}
	if c.log, err = w.Dial("consumer").Create(ctx, consumed, wpd.LogConfig{RetentionAge: time.Second}); err != nil {
		return nil, err
	}
	if _, err = c.log.SetCursor(ctx, cursorName, wpd.Earliest); err != nil {
		return nil, err
	}
	if _, err = c.log.HoldCursor(ctx, cursorName, true); err != nil {
		return nil, err
	}
	c.writer, err = c.log.Writer(ctx, wpd.ProducerID("feeder"), wpd.ContinueOnError())
	return c, err
}

func (c *consumer) run(ctx context.Context, rnd *rand.Rand) {
	for sleepUpTo(ctx, rnd, consumerPause) {
		limited, cancel := context.WithTimeout(ctx, callSpan)
		err := c.step(limited, rnd)
		cancel()
		if err != nil && ctx.Err() == nil && !excused(err) && !errors.Is(err, wpd.ErrClosed) && !errors.Is(err, context.Canceled) {
			c.w.Errorf("cursor %s: %v", cursorName, err)
		}
		if err != nil {
			c.retire()
		}
	}
	c.retire()
	c.w.closing.Go(func() { _ = c.writer.Close() }) // what became of its last entries does not matter
}

func (c *consumer) retire() {
	if c.reader != nil {
		_ = c.reader.Close() // it only frees
		c.reader, c.fenced = nil, c.reader
	}
}

func (c *consumer) step(ctx context.Context, rnd *rand.Rand) error {
	c.writer.AppendAsync(ctx, wpd.Entry{})
	if c.reader == nil {
		if err := c.open(ctx, rnd); err != nil {
			return err
		}
	}
	if _, err := c.reader.NextBatch(ctx); err != nil {
		if c.retire(); errors.Is(err, io.EOF) {
			return nil
		}
		return err
	}
	next := c.reader.Position()
	c.tried = max(c.tried, next)
	err := c.reader.Commit(ctx)
	if _, fenced := errors.AsType[*wpd.FencedError](err); fenced { // by an open that was given up, and came late
		c.retire()
		return nil
	}
	if err == nil {
		c.acked, c.commits = next, c.commits+1
	}
	return err
}

// open opens a reader, sometimes at a node that may be cut off, and checks what it has fenced.
func (c *consumer) open(ctx context.Context, rnd *rand.Rand) (err error) {
	log := c.log
	if up := c.w.pickNode(rnd).Node(); up != nil && rnd.IntN(2) == 0 {
		if log, err = up.Client().Log(ctx, consumed); err != nil {
			return err
		}
	}
	if c.reader, err = log.CursorReader(ctx, cursorName, wpd.Tail); err != nil {
		return err
	}
	if err := c.check(c.reader.Position()); err != nil || c.fenced == nil {
		return err
	}
	err = c.fenced.Commit(ctx)
	if _, fenced := errors.AsType[*wpd.FencedError](err); fenced {
		c.w.did(cursorFences, 1)
		return nil
	} else if err == nil {
		return errors.New("an old reader has committed")
	}
	return err
}

func (c *consumer) check(at wpd.LSN) error {
	if at < c.acked || at > c.tried {
		return fmt.Errorf("it is at %d, although %d was acknowledged and %d was the last attempt", at, c.acked, c.tried)
	}
	c.acked = at
	return nil
}

// end checks the cursor once all faults have ended.
func (c *consumer) end(ctx context.Context) error {
	c.w.did(cursorCommits, c.commits)
	cursor, err := c.log.Cursor(ctx, cursorName)
	switch {
	case err != nil:
		return err
	case cursor.Trimmed:
		return fmt.Errorf("LSN %d was trimmed in spite of the hold", cursor.Next)
	case c.commits < commitsMin:
		return fmt.Errorf("it was committed only %d times", c.commits)
	}
	return c.check(cursor.Next)
}
