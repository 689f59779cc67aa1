package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

// Entry is one entry of a log.
type Entry struct {
	LSN  fragment.LSN
	Time time.Time // of its append
	fragment.Entry
}

// ReadOptions say what to read of a log.
type ReadOptions struct {
	From  fragment.LSN // the first LSN to read; 0: the first left
	Last  uint64       // start this many entries before the end instead
	To    fragment.LSN // end before this LSN; 0: at the end
	Limit uint64       // end after this many entries; 0: no limit

	// Cleaning, unless nil, gets To and DroppedTombstone of the cleaned part when the read enters that.
	// It is newer than Log.Base if a cleaning overtakes the read.
	Cleaning *api.CleaningInfo
	// Unmarked, unless nil, gets the ranges that the read of a backup has skipped because their transaction is open in
	// it. A later run may have them as committed entries.
	Unmarked *[]api.Extent
}

// start is the LSN that a read begins at.
func (l *Log) start(o ReadOptions) (fragment.LSN, error) {
	switch {
	case o.Last > 0:
		return l.End - fragment.LSN(min(o.Last, uint64(l.End-l.First))), nil
	case o.From == 0:
		return l.First, nil
	case o.From < l.First:
		return 0, &api.TrimmedError{LSN: o.From, First: l.First}
	case o.From > l.End:
		return 0, &api.BeyondTailError{LSN: o.From, Tail: l.End}
	}
	return o.From, nil
}

// Read yields the committed entries of a log in order, up to Stable. If their object is lost, it takes them from any
// other that still has them, such as the fragments that a lost pack has replaced.
// After an *api.DataLossError it continues past the lost range [From, To).
// If the number of lost entries at the end of a log is unknown, To is only an upper bound. Any other error ends the
// read: *api.TrimmedError, *api.BeyondTailError, *fragment.VersionError, api.ErrKey, or the store's.
//
// If a collection deletes objects meanwhile, Read goes on from a newer checkpoint. It ends
// with *api.TrimmedError or api.ErrNotFound if that shows the rest to be trimmed or deleted.
func (b *Bucket) Read(ctx context.Context, l *Log, o ReadOptions) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		o, err := o, error(nil)
		if o.Last > 0 && l.Transactional() {
			o, err = b.lastCommitted(ctx, l, o)
		}
		from, outside := l.start(o)
		if err = cmp.Or(err, outside); err != nil {
			yield(Entry{}, err)
			return
		}
		r := &reading{bucket: b, log: l, next: from, to: l.End, left: cmp.Or(o.Limit, 1<<64-1), yield: yield}
		if l.Base.Holds(from) {
			r.last = o.Last
		}
		if o.To != 0 {
			r.to = min(r.to, o.To)
		}
		for err = r.run(ctx, o); isStale(err); err = r.run(ctx, o) {
			if err = r.reload(ctx, b, o.From == 0 && r.next == from); err != nil {
				break
			}
			if r.next < r.log.First {
				from, r.next = r.log.First, r.log.First
			}
		}
		if err != nil && !errors.Is(err, errStopped) {
			yield(Entry{}, fmt.Errorf("read log %s: %w", l.Ref(), err))
		}
	}
}

// reading is one call of Read.
type reading struct {
	bucket *Bucket
	log    *Log
	next   fragment.LSN // that comes next
	to     fragment.LSN // the end
	left   uint64       // entries until the limit
	last   uint64       // ReadOptions.Last, until the base has told where that is
	yield  func(Entry, error) bool
}

// reader returns the reader of a log of b, and of its base.
func (b *Bucket) reader(l *Log) *Reader {
	scan := b.scanOf(l)
	return &Reader{scan: scan, scanAhead: scan, keys: b.keys(), copies: b.copies, check: b.checkFresh}
}

// run reads from r.next on, using r.bucket. checkpoint.ErrStale means that it needs a newer view, and
// errStopped that the read has ended early.
func (r *reading) run(ctx context.Context, o ReadOptions) error {
	l := r.log
	if err := r.enterCleaned(ctx, o); err != nil {
		return err
	}
	if r.next < r.to {
		err := r.bucket.reader(l).Read(ctx, Read{
			LogRange: LogRange{Log: l.ID, From: r.next, To: r.to}, Base: l.Base, Fork: l.Fork, Txns: l.txns,
			Take:     r.take,
			TakeOpen: func(p LogPart) error { return r.takeOpen(ctx, p, o.Unmarked) },
		})
		if err != nil {
			return err
		}
	}
	wantsMore := o.To == 0 || o.To > l.End
	if lost, isLost := l.lostEnd(); isLost && r.next == l.End && wantsMore {
		return r.lose(ctx, lost)
	}
	return nil
}

// take yields the entries or the loss of the next part.
func (r *reading) take(p LogPart) error {
	r.next = p.To
	return p.Yield(r.log.ID, func(e Entry, err error) bool {
		if err != nil {
			return r.yield(Entry{}, err)
		}
		r.left--
		return r.yield(e, nil) && r.left > 0
	})
}

// takeOpen ends the read at an open transaction, or skips that in a backup, unless its marker may have been in a lost object.
func (r *reading) takeOpen(ctx context.Context, p LogPart, unmarked *[]api.Extent) error {
	if end, isLost := r.log.lostEnd(); isLost {
		return r.lose(ctx, p.AsLost(r.log.ID, end.Lost.Object, visibility.ErrMarkerLost))
	}
	if !r.log.inBackup {
		return errStopped
	}
	if unmarked != nil {
		*unmarked = append(*unmarked, api.Extent{Chain: p.Extent.Epoch, Attachment: p.Extent.Attachment, From: p.From, To: p.To})
	}
	r.next = p.To
	return nil
}

// lose yields a loss, unless a collection may explain it.
func (r *reading) lose(ctx context.Context, lost visibility.Part) error {
	if err := r.bucket.checkFresh(ctx); err != nil {
		return err
	}
	return r.take(LogPart{Part: lost})
}

// reload goes on with a newer view of the bucket b. maySkip says that the read has not begun,
// and may begin at a later trim point.
func (r *reading) reload(ctx context.Context, b *Bucket, maySkip bool) (err error) {
	if r.bucket, err = b.reopen(ctx, r.bucket); err != nil {
		return err
	}
	i, found := slices.BinarySearchFunc(r.bucket.logs, r.log.ID, func(l *Log, id fragment.LogID) int { return cmp.Compare(l.ID, id) })
	if !found {
		return fmt.Errorf("%w: it was deleted meanwhile", api.ErrNotFound)
	}
	if r.log = r.bucket.logs[i]; r.next < r.log.First && !maySkip {
		return &api.TrimmedError{LSN: r.next, First: r.log.First}
	}
	return nil
}
