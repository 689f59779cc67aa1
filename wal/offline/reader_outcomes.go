package offline

import (
	"context"
	"errors"
	"iter"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/visibility"
)

// outcomes knows which transactions of some reads were committed. A log's state tells that, except for its oldest
// transactions if it has aborted many, and for those that it shares as a fork. A scout looks for the markers of those.
type outcomes struct {
	reader *Reader
	logs   []logOutcomes // by read

	// The scout is one scan for all reads, because the partitions of a topic share their objects.
	step func() (error, bool) // takes its next part; nil until a batch needs its marker
	stop func()
}

// logOutcomes is what is known of the transactions of one read.
type logOutcomes struct {
	*Read
	next        fragment.LSN       // the read has decided all before it
	txns        *fragment.TxnState // Read.Txns, and what learn has added
	learnedFrom fragment.Epoch

	seen    *visibility.Lookahead // by the scout
	horizon fragment.LSN          // where the scout ends
}

func newOutcomes(r *Reader, reads []Read) *outcomes {
	o := &outcomes{reader: r, logs: make([]logOutcomes, len(reads))}
	for i := range reads {
		q := &reads[i]
		o.logs[i] = logOutcomes{Read: q, next: q.uncleaned().From, txns: q.Txns}
	}
	return o
}

// close ends the scout.
func (o *outcomes) close() {
	if o.stop != nil {
		o.stop()
	}
}

// decide returns the next part of a read without its batch, unless a reader is to see that, or its transaction is open.
func (o *outcomes) decide(ctx context.Context, read int, p LogPart) (_ LogPart, isOpen bool, _ error) {
	l := &o.logs[read]
	l.next = p.From
	if p.Batch.Len() == 0 {
		return p, false, nil
	}
	if err := o.learn(ctx, l, p); err != nil {
		return LogPart{}, false, err
	}
	outcome, object, err := visibility.Decide(p.Batch, p.From, l.txns, l.Fork, func(horizon fragment.LSN) (*visibility.Lookahead, error) {
		return o.findMarker(ctx, l, p.Batch.Txn(), horizon)
	})
	if err != nil {
		return LogPart{}, false, err
	}
	switch outcome {
	case visibility.Skip:
		p.Part = p.Skipped()
	case visibility.Lost:
		p = p.asLost(l.Log, object, visibility.ErrMarkerLost)
	}
	return p, outcome == visibility.Wait, nil
}

// learn adds what the rebuilt chain knows of a log's transactions, if a part is the copy of a transaction's batch. The
// lost object may have been the only fragment that told it.
func (o *outcomes) learn(ctx context.Context, l *logOutcomes, p LogPart) error {
	isOwnCopy := p.copied && p.Extent.Log == l.Log
	if !isOwnCopy || p.Batch.Txn() == 0 || l.learnedFrom == p.Extent.Epoch {
		return nil
	}
	end, _, err := o.reader.copies.End(ctx, p.Extent.Epoch, l.Log)
	if err != nil {
		return err
	}
	l.txns = l.txns.Merge(end.Txns)
	l.learnedFrom = p.Extent.Epoch
	return nil
}

// findMarker moves the scout up to the marker of the transaction first, or to a horizon.
func (o *outcomes) findMarker(ctx context.Context, l *logOutcomes, first, horizon fragment.LSN) (*visibility.Lookahead, error) {
	if o.step == nil || l.horizon < horizon {
		l.horizon = horizon
		o.startScout(ctx)
	}
	l.seen.Pass(l.next)
	for l.seen.To < horizon && l.seen.Outcome(first, l.next) == visibility.Forgotten {
		if err, more := o.step(); err != nil || !more {
			return l.seen, err
		}
	}
	return l.seen, nil
}

// startScout begins a scan from where each read stands.
func (o *outcomes) startScout(ctx context.Context) {
	o.close()
	ranges := make([]LogRange, len(o.logs))
	for i := range o.logs {
		l := &o.logs[i]
		l.seen = visibility.NewLookahead(l.next)
		l.horizon = max(l.horizon, visibility.LastHorizon(l.next, l.txns, l.Fork))
		ranges[i] = LogRange{Log: l.Log, From: l.next, To: l.horizon}
	}
	o.step, o.stop = iter.Pull(func(yield func(error) bool) {
		// The batches are decrypted, because only an authentic marker decides.
		err := o.reader.plain(ctx, o.reader.scanAhead, ranges, func(i int, p LogPart) error {
			if seen := o.logs[i].seen; p.Lost != nil {
				seen.Lose(p.Lost)
			} else {
				seen.See(p.Batch, p.To)
			}
			if !yield(nil) {
				return errStopped
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStopped) {
			yield(err)
		}
	})
}
