package source

import (
	"context"
	"slices"

	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/entries/visibility"
)

// outcomes knows which transactions of some reads were committed. A log's state tells that, except for its oldest
// transactions if it has aborted many, and for those that it shares as a fork. The markers of those take a scan of their own.
type outcomes struct {
	run     *Run
	reads   []Read
	markers []*visibility.Lookahead // by read; nil until a batch needs its marker
}

func newOutcomes(r *Run, reads []Read) *outcomes { return &outcomes{run: r, reads: reads} }

// committed returns a part of a read without its batch, unless a reader is to see that.
func (o *outcomes) committed(ctx context.Context, read int, part Part) (Part, error) {
	if part.Batch.Len() == 0 {
		return part, nil
	}
	l := o.reads[read].Log
	outcome, object, err := visibility.Decide(part.Batch, part.From, l.txns, l.Fork, func(fragment.LSN) (*visibility.Lookahead, error) {
		if err := o.findMarkers(ctx); err != nil {
			return nil, err
		}
		return o.markers[read], nil
	})
	if err != nil {
		return Part{}, err
	}
	switch outcome {
	case visibility.Show:
		return part, nil
	case visibility.Skip:
		return part.Skipped(), nil
	case visibility.Wait:
		if slices.Contains(l.committed, part.Batch.Txn()) {
			return part, nil
		}
		return part.Skipped(), nil
	}
	return part.AsLost(l.ID, object, visibility.ErrMarkerLost), nil
}

// findMarkers scans all reads at once, because the partitions of a topic share their objects.
func (o *outcomes) findMarkers(ctx context.Context) error {
	if o.markers != nil {
		return nil
	}
	cursors := make([]*cursor, len(o.reads))
	o.markers = make([]*visibility.Lookahead, len(o.reads))
	for i, read := range o.reads {
		from := max(read.From, read.Log.First)
		cursors[i] = newCursor(read.Log.Log, from, visibility.LastHorizon(from, read.Log.txns, read.Log.Fork))
		o.markers[i] = visibility.NewLookahead(from)
	}
	var decrypter fragment.Decrypter
	// The scan that waits for this one may hold all of the run's memory.
	return o.run.scan(ctx, semaphore.NewWeighted(aheadBytes), cursors, func(p *piece) error {
		log := o.reads[p.read].Log.ID
		return o.run.eachPart(ctx, log, p, func(part Part) error {
			part, err := o.run.decrypt(ctx, &decrypter, log, p, part) // only an authentic marker decides
			if err != nil {
				return err
			}
			if part.Lost != nil {
				o.markers[p.read].Lose(part.Lost)
			} else {
				o.markers[p.read].See(part.Batch, part.To)
			}
			return nil
		})
	})
}
