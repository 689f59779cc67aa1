package wpd

import (
	"context"

	"github.com/wpd-io/wpd/internal/readopts"
)

// OnCaughtUp calls f once, when the reader has returned all entries that the log had when the reader was opened.
// With Follow, a replica can so replay a log, begin to serve, and keep following in one loop. With Linearizable,
// those entries include all that were acknowledged before. The reader first waits for transactions that were open.
//
// Next and NextBatch call f before they return or wait for a further entry, so the caller has processed the earlier
// ones. f gets the reader's Position. It is also called if there is nothing to return, as in an empty log, but not
// if the read ends earlier. Opening the reader takes one more call to the service.
func OnCaughtUp(f func(next LSN)) ReadOption {
	return func(o *readopts.Options) { o.OnCaughtUp = &f }
}

// catchUp is a call of OnCaughtUp that a reader has yet to make.
type catchUp struct {
	tail   LSN
	notify func(LSN) // nil: there is none
}

// newCatchUp must run before the stream is opened, or a read without Follow could end before the tail that it gets.
func newCatchUp(ctx context.Context, l *Log, o readopts.Options) (catchUp, error) {
	if o.OnCaughtUp == nil || *o.OnCaughtUp == nil {
		return catchUp{}, nil
	}
	tail, err := l.awaitTail(ctx, o.Request.Level)
	return catchUp{tail: tail, notify: *o.OnCaughtUp}, err
}

// noteCaughtUp makes the call if it is due. Streams also cover the LSNs that have no entry for the reader, so
// pos reaches the tail without a further append.
func (r *Reader) noteCaughtUp() {
	if notify := r.catchUp.notify; notify != nil && r.pos >= r.catchUp.tail {
		r.catchUp = catchUp{}
		notify(r.pos)
	}
}
