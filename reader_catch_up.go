package wpd

import (
	"context"
	"errors"
	"io"

	"github.com/wpd-io/wpd/wal/api"
)

// OnCaughtUp calls f once, when the reader has returned all entries that the log had when the reader was opened.
// With Follow, this lets a replica replay a log, start serving, and keep following in one loop. Those entries
// include all that were acknowledged before, so the reader waits for transactions that were open. With Linearizable,
// it also moves past their markers. With AllowStale, MaxLag or AtLeast, it has caught up at the first open
// transaction, unless AtLeast asks for more.
//
// Next and NextBatch call f before they return or wait for a further entry, so the caller has processed the earlier
// ones. f gets the reader's Position. It is also called if there is nothing to return, as in an empty log, but not
// if the read ends earlier. Opening the reader takes one more call to the service, or two with Linearizable.
func OnCaughtUp(f func(next LSN)) ReadOption {
	return func(o *api.ReaderOptions) { o.OnCaughtUp = &f }
}

// catchUp is a call of OnCaughtUp that a reader has yet to make.
type catchUp struct {
	notify func(LSN) // nil: there is none
	tail   LSN       // the entries before it must have been returned
	// afterMarkers is past the markers of the transactions that were open at tail. It is 0 until they have ended.
	afterMarkers LSN
}

// newCatchUp must run before the stream is opened, or a read without Follow could end before the tail that it gets.
func newCatchUp(ctx context.Context, l *Log, o api.ReaderOptions) (catchUp, error) {
	if o.OnCaughtUp == nil || *o.OnCaughtUp == nil {
		return catchUp{}, nil
	}
	c := catchUp{notify: *o.OnCaughtUp}
	level := o.Request.Level
	if !o.AllowStale {
		level = api.OrDefaultLevel(level) // also for a follower
	}
	if level.ByDefault {
		tail, err := l.awaitTail(ctx, level)
		c.tail = tail
		c.afterMarkers = tail
		return c, err
	}
	c.tail = level.AtLeast + 1
	if level.Linearizable {
		var err error
		if c.tail, err = l.awaitTail(ctx, level); err != nil {
			return catchUp{}, err
		}
	}
	level.Stable = true
	stable, err := l.awaitTail(ctx, level)
	if !level.Linearizable {
		c.tail = max(c.tail, stable)
		c.afterMarkers = c.tail
	} else if stable >= c.tail {
		c.afterMarkers = stable
	}
	return c, err
}

// noteCaughtUp makes the call if it is due. Streams also cover the LSNs that have no entry for the reader, so
// pos gets there without a further append.
func (r *Reader) noteCaughtUp(ctx context.Context) error {
	c := &r.catchUp
	if c.notify == nil || r.pos < c.tail {
		return nil
	}
	if c.afterMarkers == 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		stable, err := r.warner.log.awaitTail(ctx, api.Level{Linearizable: true, Stable: true})
		if err != nil {
			return err
		}
		c.afterMarkers = stable
	}
	if r.pos >= c.afterMarkers {
		r.notifyCaughtUp()
	}
	return nil
}

// endWith ends the read. One that has returned all entries has caught up, even if it ends before a marker.
func (r *Reader) endWith(err error) error {
	r.done = err
	if errors.Is(err, io.EOF) && r.catchUp.notify != nil && r.pos >= r.catchUp.tail {
		r.notifyCaughtUp()
	}
	return err
}

func (r *Reader) notifyCaughtUp() {
	notify := r.catchUp.notify
	r.catchUp = catchUp{}
	notify(r.pos)
}
