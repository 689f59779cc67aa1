package restore

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// tables implements positions.Offline. It reads the backup's internal logs of transactions, groups, cursors or subscriptions.
type tables struct {
	*restore
	of string // what the tables hold
}

func (t tables) LogByName(name string) (*fsm.Log, bool) { return t.run.Metadata().LogByName(name) }

func (t tables) End(ctx context.Context, l *fsm.Log) (fragment.LSN, error) {
	described, err := t.run.Describe(ctx, l)
	if err != nil {
		return 0, err
	}
	if lost := described[0].LostEnd; lost != nil {
		err = t.lost(l, lost)
	}
	return described[0].End, err
}

func (t tables) Read(ctx context.Context, l *fsm.Log, from fragment.LSN) iter.Seq2[positions.Entry, error] {
	return func(yield func(positions.Entry, error) bool) {
		end, err := t.End(ctx, l)
		if err != nil {
			yield(positions.Entry{}, err)
			return
		}
		for e, err := range t.run.Entries(ctx, l.ID, max(from, l.First), end) {
			if lost, ok := errors.AsType[*api.DataLossError](err); ok {
				if err = t.lost(l, lost); err == nil {
					continue
				}
			}
			if !yield(positions.Entry{LSN: e.LSN, Data: e.Data}, err) || err != nil {
				return
			}
		}
	}
}

// lost returns a loss in a table as an error, unless it is to be skipped. The table may then be out of date.
func (t tables) lost(l *fsm.Log, lost *api.DataLossError) error {
	if !t.SkipLost {
		return fmt.Errorf("the backup has lost updates of %s: %w", t.of, lost)
	}
	t.skip(Loss{Range: Range{Log: l.Name, First: lost.From, End: lost.To}, Object: lost.Object, Reason: "these are updates of " + t.of})
	return nil
}

// decisions has the last decision of each producer of transactions in the backup.
type decisions map[int64]txn.Decision

// loadDecisions sets r.decisions, once.
func (r *restore) loadDecisions(ctx context.Context) error {
	if r.decisions != nil {
		return nil
	}
	ids, err := txncoordinator.Stored(ctx, tables{r, "transactions"})
	if err != nil {
		return err
	}
	r.decisions = make(decisions, len(ids))
	for _, id := range ids {
		r.decisions[id.Last.Producer] = id.Last
	}
	return nil
}

// decideTransactions treats the transactions without a marker as a recovery does: one whose commit the coordinator has
// stored is whole in all partitions, and any other is aborted.
func (r *restore) decideTransactions(ctx context.Context) error {
	open := make(map[txn.ID]bool)
	for _, l := range r.logs {
		for _, o := range l.Unmarked() {
			if err := r.loadDecisions(ctx); err != nil {
				return err
			}
			switch ends, commit := r.decisions[o.Producer].Ends(o); {
			case !ends:
				open[txn.ID{Producer: o.Producer, Serial: o.Serial}] = true
			case commit:
				l.Commit(o)
			}
		}
	}
	r.report.OpenTransactions = len(open)
	return nil
}
