package mirror

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/mirror/fetch"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/visibility"
)

// A copy waits at a loss of its own records until that is repaired or accepted. After an acceptance, its last intact
// record stands for its end: a truncation of the source beyond that record has replaced nothing that the copy has.

// readBeforeLoss completes the overlap of a copy whose last record is lost. Errors: ErrCopyLost; *wpd.DataLossError
// for a loss that is not accepted.
func (p *partition) readBeforeLoss(ctx context.Context, o *overlap, last *wpd.DataLossError) error {
	info, err := p.describe(ctx)
	if err != nil {
		return err
	}
	o.last = nil         // the read that has failed may have set it
	var lostFrom wpd.LSN // of the first loss after o.last; 0: none
	note := func(r records.Record, appended time.Time) error {
		lostFrom = 0
		return o.setLast(r, appended)
	}
	for from, span := last.From, wpd.LSN(1); o.last == nil && (from > info.First || span == 1); span *= 2 {
		from -= min(span, from-min(from, info.First))
		lostFrom = 0
		for next := from; ; {
			err := p.readCopy(ctx, wpd.From(next), note)
			if err == nil {
				break
			}
			loss, isLoss := errors.AsType[*wpd.DataLossError](err)
			switch {
			case !isLoss || !covers(info.AcceptedLosses, loss.From, loss.To):
				return err
			case hasSkipped(info.AcceptedLosses, loss.From):
				return fmt.Errorf("%w: it has skipped the offsets %d to %d, which the source's next records need", ErrCopyLost, fetch.Offset(loss.From), fetch.Offset(loss.To-1))
			case lostFrom == 0:
				lostFrom = loss.From
			}
			next = loss.To
		}
	}
	if lostFrom != 0 {
		o.lost = o.to - fetch.Offset(lostFrom)
		p.t.warnOnce("the copy goes on after its last records, whose loss was accepted; if the source still has them, copying the topic anew brings them back")
	}
	return nil
}

// explainLoss turns the error of an accepted loss into ErrCopyLost, because no repair will follow.
func (p *partition) explainLoss(ctx context.Context, err error) error {
	loss, isLoss := errors.AsType[*wpd.DataLossError](err)
	if !isLoss {
		return err
	}
	info, failed := p.describe(ctx)
	if failed != nil || !covers(info.AcceptedLosses, loss.From, loss.To) {
		return errors.Join(err, failed)
	}
	return lacksToCompare(fetch.Offset(loss.From), fetch.Offset(loss.To))
}

func lacksToCompare(from, to int64) error {
	return fmt.Errorf("%w: it needs the offsets %d to %d to compare itself with the source", ErrCopyLost, from, to-1)
}

func (p *partition) describe(ctx context.Context) (info wpd.LogInfo, _ error) {
	err := call(ctx, p.t.m.calls, func() error {
		log, err := p.lookUp(ctx)
		if err == nil {
			info, err = log.KnownInfo(ctx)
		}
		return err
	})
	return info, err
}

// covers reports whether all of the LSNs [from, to) lie in the ranges, which are in order.
func covers(ranges []wpd.LostRange, from, to wpd.LSN) bool {
	for _, r := range ranges {
		if r.From <= from && from < r.To {
			from = r.To
		}
	}
	return from >= to
}

// hasSkipped reports whether an LSN lies in a range that stands for an unknown number of lost entries.
func hasSkipped(ranges []wpd.LostRange, lsn wpd.LSN) bool {
	for _, r := range ranges {
		if r.From <= lsn && lsn < r.To {
			return uint64(r.To-r.From) >= visibility.LostUnknown
		}
	}
	return false
}
