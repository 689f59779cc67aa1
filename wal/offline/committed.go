package offline

import (
	"context"
	"errors"
	"iter"
	"math"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/entries/visibility"
	"github.com/wpd-io/wpd/wal/api"
)

// Stable returns the first LSN of the oldest transaction that has no marker in the bucket, or else End.
// A read ends there.
func (l *Log) Stable() fragment.LSN { return visibility.Stable(l.txns, l.uncleaned(), l.End) }

// Transactional reports whether the log may have LSNs that a read skips because of transactions or an import.
func (l *Log) Transactional() bool { return l.txns != nil || l.Fork != nil || l.Import != nil }

// advanceState is advanceLog for a state, whose transactions it keeps.
func (g *ledger) advanceState(s fragment.LogState, n uint64) {
	if st := g.stay(s.Log, s.Attachment); st != nil {
		st.txns = st.txns.Merge(s.Txns)
		g.advanceTo(st, s.End, n)
	}
}

// lastCommitted turns o.Last into o.From. If that lies in the base, it raises o.Last by the skipped LSNs instead.
func (b *Bucket) lastCommitted(ctx context.Context, l *Log, o ReadOptions) (ReadOptions, error) {
	from, lacks, err := visibility.Last(l.uncleaned(), l.Stable(), o.Last, func(from, to fragment.LSN, most uint64) (n uint64, end fragment.LSN, _ error) {
		for e, err := range b.Read(ctx, l, ReadOptions{From: from, To: to, Limit: most, Cleaning: o.Cleaning}) {
			if err == nil {
				n, end = n+1, e.LSN+1
			} else if !errs.Has[*api.DataLossError](err) { // the read that follows reports a loss
				return 0, 0, err
			}
		}
		return n, end, nil
	})
	if lacks > 0 {
		o.From = 0
		o.Last = uint64(l.End-from) + min(lacks, math.MaxInt64)
	} else {
		o.From = from
		o.Last = 0
	}
	return o, err
}

// scout is a second read that looks ahead for markers.
type scout struct {
	*visibility.Lookahead
	horizon fragment.LSN
	step    func() (Entry, error, bool) // takes one batch or loss
	stop    func()
}

// shows reports whether a batch's entries are to be yielded. Otherwise it has dealt with the batch.
func (r *reading) shows(b fragment.Batch) bool {
	if r.seen != nil {
		r.seen.See(b, r.to)
		r.next, r.ended = r.seen.To, !r.yield(Entry{}, nil)
		return false
	}
	lsn := max(b.From(), r.next)
	o, object, err := visibility.Decide(b, lsn, r.log.txns, r.log.Fork, func(horizon fragment.LSN) (*visibility.Lookahead, error) {
		return r.findMarker(b.Txn(), lsn, horizon)
	})
	if err != nil {
		r.halted = err
		return false
	}
	switch o {
	case visibility.Skip:
		r.next = min(b.To(), r.to)
	case visibility.Wait:
		if last := r.log.places[len(r.log.places)-1]; last.missing {
			r.lose(b.From(), b.To(), last.chain.lost, visibility.ErrMarkerLost)
		} else {
			r.ended = true
		}
	case visibility.Lost:
		r.lose(b.From(), b.To(), object, visibility.ErrMarkerLost)
	}
	return o == visibility.Show
}

// findMarker moves the scout up to the marker of the transaction first, or to the horizon.
func (r *reading) findMarker(first, lsn, horizon fragment.LSN) (*visibility.Lookahead, error) {
	if r.scout.horizon != horizon {
		r.closeScout()
		ahead := &reading{ctx: r.ctx, bucket: r.bucket, log: r.log, next: lsn, to: horizon, seen: visibility.NewLookahead(lsn)}
		r.scout = scout{Lookahead: ahead.seen, horizon: horizon}
		r.scout.step, r.scout.stop = iter.Pull2(func(yield func(Entry, error) bool) {
			ahead.yield = yield
			if err := ahead.run(ReadOptions{To: horizon}); err != nil {
				ahead.fail(err)
			}
		})
	}
	r.scout.Pass(lsn)
	for more := true; more && r.scout.Outcome(first, lsn) == visibility.Forgotten; {
		var err error
		_, err, more = r.scout.step()
		if loss, ok := errors.AsType[*api.DataLossError](err); ok {
			r.scout.Lose(loss)
		} else if err != nil {
			return nil, err
		}
	}
	return r.scout.Lookahead, nil
}

func (r *reading) closeScout() {
	if r.scout.stop != nil {
		r.scout.stop()
		r.scout = scout{}
	}
}
