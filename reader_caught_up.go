package wpd

import (
	"context"
	"errors"
	"io"

	"github.com/wpd-io/wpd/internal/contract/readopts"
	"github.com/wpd-io/wpd/wal/api"
)

// OnCaughtUp calls f once, when the reader has returned all entries that the log had when the reader was opened.
// With Follow, a replica can so replay a log, begin to serve, and keep following in one loop. With Linearizable,
// those entries include all that were acknowledged before. The reader then waits for transactions that were open,
// and passes their markers. Otherwise it has caught up at the first open transaction, unless AtLeast asks for more.
//
// Next and NextBatch call f before they return or wait for a further entry, so the caller has processed the earlier
// ones. f gets the reader's Position. It is also called if there is nothing to return, as in an empty log, but not
// if the read ends earlier. Opening the reader takes one more call to the service, or two with Linearizable.
func OnCaughtUp(f func(next LSN)) ReadOption {
	return func(o *readopts.Options) { o.OnCaughtUp = &f }
}

// catchUp is a call of OnCaughtUp that a reader has yet to make.
type catchUp struct {
	notify func(LSN) // nil: there is none
	tail   LSN       // the entries before it must have been returned
	// afterMarkers is past the markers of the transactions that were open at tail. It is 0 until they have ended.
	afterMarkers LSN
}

// newCatchUp must run before the stream is opened, or a read without Follow could end before the tail that it gets.
func newCatchUp(ctx context.Context, l *Log, o readopts.Options) (catchUp, error) {
	if o.OnCaughtUp == nil || *o.OnCaughtUp == nil {
		return catchUp{}, nil
	}
	c := catchUp{notify: *o.OnCaughtUp}
	level := o.Request.Level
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
