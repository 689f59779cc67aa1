package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// stream reads a log, from one connection to the next. It implements
// api.Stream.
type stream struct {
	pool   *pool
	r      api.ReadRequest // the remaining request: From is where to resume, Limit is what is left
	feed   *feed           // nil: broken, or not opened yet
	back   <-chan struct{} // closed when a feed in the client's zone, or at a healthy node, can replace this one
	outage outage
	ended  bool // there is no more
	closed bool

	oldNode bool // that of the last feed
}

var errNoBackward = fmt.Errorf("%w: the node is too old to read backwards; upgrade it", api.ErrInvalid)

// Read implements logservice.Reads.
func (s *Service) Read(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
	if r.From < api.FromEarliest || r.From > api.FromTime {
		return nil, fmt.Errorf("%w: position %d", api.ErrInvalid, r.From)
	}
	// Nothing was appended before 1970, and the wire has no such times.
	r.Time = max(r.Time, 0)
	if r.Until < 0 {
		r.Until = 1
	}
	st := &stream{pool: s.pool, r: r}
	if err := s.pool.attempt(ctx, anyNode, callTries, func(n *node) error { return st.open(ctx, n) }); err != nil {
		return nil, err
	}
	return st, nil
}

// open opens a feed at the stream's position.
func (st *stream) open(ctx context.Context, n *node) error {
	f, err := openFeed(ctx, n, st.r)
	if err != nil {
		return err
	}
	if st.r.Backward && f.oldNode {
		f.close()
		return errNoBackward
	}
	st.feed = f
	st.oldNode = f.oldNode
	st.moved(f.start)
	st.r.Level.Incarnation = f.incarnation
	noteHistory(&st.r, f.history)
	if f.writer != "" && st.r.Follow {
		st.goToWriter(ctx, f)
	}
	if st.feed.sick {
		st.back = st.pool.leaveSick(st.feed.node)
	} else {
		st.back = st.feed.node.awaitsReturn()
	}
	return nil
}

// writerWait bounds the try to read at a log's writer, which this client may be unable to reach.
const writerWait = time.Second

// goToWriter replaces a relayed feed with one at the log's writer. It does not leave the client's zone for that,
// because a node in the zone reads the uploaded entries from the bucket.
func (st *stream) goToWriter(ctx context.Context, relayed *feed) {
	ctx, cancel := context.WithTimeout(ctx, writerWait)
	defer cancel()
	n := st.pool.routes.follow(st.r.Log, relayed.node, &api.ElsewhereError{Addr: relayed.writer})
	if n == nil {
		return
	}
	farther := relayed.node.isNear() && !n.isNear()
	if farther || n.greetQuickly(ctx) != nil {
		return
	}
	if f, err := openFeed(ctx, n, st.r); err == nil {
		relayed.close()
		st.feed = f
	}
}

// moved records the stream's position.
func (st *stream) moved(to fragment.LSN) {
	st.r.From, st.r.Value, st.r.Time = api.FromLSN, uint64(to), 0
}

// Position implements api.Stream.
func (st *stream) Position() fragment.LSN { return fragment.LSN(st.r.Value) }

// Incarnation returns the cluster's incarnation in which Position was last known to be valid.
func (st *stream) Incarnation() uint64 { return st.r.Level.Incarnation }

// History implements logservice.Remote.
func (st *stream) History() api.HistoryMark { return st.r.History }

// LastCountsChunks implements logservice.Remote.
func (st *stream) LastCountsChunks() bool { return st.oldNode }

// countAgainstLimit takes n entries off the limit of a request that stands at an LSN, and reports whether the stream has
// ended. A backward read goes on to its trailer instead, which may tell of an early start. Its request is empty by then.
func countAgainstLimit(r *api.ReadRequest, n uint64) (ended bool) {
	if r.Limit == 0 {
		return false
	}
	r.Limit -= n
	if r.Limit == 0 && r.Backward {
		r.To = fragment.LSN(r.Value)
		return false
	}
	return r.Limit == 0
}

// noteHistory takes the mark of a response. Without one that it understands, the read resumes with the one before.
func noteHistory(r *api.ReadRequest, text string) {
	if mark, err := api.ParseHistory(text); err == nil && mark.Chain != 0 {
		r.History = mark
	}
}

// Next implements api.Stream.
func (st *stream) Next(ctx context.Context) (api.Chunk, error) {
	st.outage.renewDeadline()
	for {
		switch {
		case st.closed:
			return api.Chunk{}, api.ErrClosed
		case st.ended:
			return api.Chunk{}, io.EOF
		case st.feed == nil:
			if err := st.outage.resume(ctx, st.pool, st.open); err != nil {
				return api.Chunk{}, err
			}
		}
		select {
		case x, ok := <-st.feed.items:
			if !ok { // this happens only if the client is closed
				x = item{err: api.ErrClosed, last: true}
			}
			if again, err := st.take(x); !again {
				return x.chunk, err
			}
		case <-st.back:
			st.feed.close()
			st.feed = nil
		case <-ctx.Done():
			return api.Chunk{}, ctx.Err()
		}
	}
}

// take processes an item of the feed. again means that the feed broke, and the stream should resume with a new one.
func (st *stream) take(x item) (again bool, err error) {
	loss, lost := errors.AsType[*api.DataLossError](x.err)
	switch {
	case x.err == nil:
		st.outage = outage{}
		st.moved(st.r.Past(x.chunk.From, x.chunk.To))
		noteHistory(&st.r, x.history)
		st.ended = countAgainstLimit(&st.r, x.chunk.Count()) // the feed has checked that it is within the limit
		return false, nil
	case lost && !x.last:
		st.outage = outage{}
		st.moved(st.r.Past(loss.From, loss.To))
		return false, loss
	}
	used := st.feed.used
	st.feed = nil
	if errors.Is(x.err, io.EOF) {
		st.ended = true
		return false, io.EOF
	}
	return st.pool.streamEnded(used, x.err)
}

// streamEnded says whether a stream that failed at a node may be resumed, or else what the error means.
func (p *pool) streamEnded(used credentials, failure error) (again bool, err error) {
	n, reason := used.node, reasonOf(failure)
	n.noteOutcome(context.Background(), true, failure)
	switch err := p.foreign(n, p.callError(context.Background(), failure, false)); {
	case used.renew(err) == errRenewed:
		return true, nil
	case !errors.Is(err, api.ErrUnavailable):
		return false, err
	case reason == logv1.ErrorReason_ERROR_REASON_UNSPECIFIED, reason == logv1.ErrorReason_ERROR_REASON_CLOSING:
		return true, nil
	default: // the node is up but cannot read now; let the caller decide whether to wait
		return false, err
	}
}

// Close implements api.Stream.
func (st *stream) Close() error {
	st.closed = true
	if st.feed != nil {
		st.feed.close()
		st.feed = nil
	}
	return nil
}
