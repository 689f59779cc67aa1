package adopt

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/wal/txn"
)

// A batch does not name the producer of its transaction; only the log's state does. So no coordinator can end a
// transaction that was open in a lost state, and readers take it as aborted. The report names those transactions.

// firstScanLSNs is how much of a log's end is read first. That is doubled until it is enough.
const firstScanLSNs = 1024

// listUnmarked reports the transactions without a marker in the logs that have lost their state.
func (a *adoption) listUnmarked(ctx context.Context, logs *sealedLogs) error {
	if len(a.report.StatesLost) == 0 || a.in.Transactions == nil || !a.state.UsesTransactions() {
		return nil
	}
	ids, err := a.in.Transactions(ctx, logs)
	if err != nil {
		return err
	}
	users := make(map[fragment.LogID][]positions.TransactionalID)
	for _, id := range ids {
		if id.Participants == nil {
			continue
		}
		for _, log := range *id.Participants {
			users[log] = append(users[log], id)
		}
	}
	for _, name := range a.report.StatesLost {
		l, _ := a.state.LogByName(name)
		if len(users[l.ID]) == 0 {
			continue
		}
		found, err := logs.findUnmarked(ctx, l, users[l.ID])
		if err != nil {
			return fmt.Errorf("look for the open transactions of log %s: %w", name, err)
		}
		a.report.addUnmarked(name, found)
	}
	return nil
}

// unmarked is what a log shows of its transactions from some LSN to its end.
type unmarked struct {
	open    map[fragment.LSN]fragment.LSN // by the first LSN of a transaction without a marker: its last one
	commits map[txn.ID]string             // the last commits that have no readable marker, with their ids
	stable  fragment.LSN                  // no transaction without a marker begins before it
}

// findUnmarked reads as much of a log's end as it takes. ids are those that have the log as a participant.
func (s *sealedLogs) findUnmarked(ctx context.Context, l *fsm.Log, ids []positions.TransactionalID) (unmarked, error) {
	state, _, err := s.lastState(ctx, l)
	if err != nil {
		return unmarked{}, err
	}
	first := l.OwnFirst()
	for from, step := max(state.End, first), fragment.LSN(firstScanLSNs); ; step *= 2 {
		from -= min(step, from-first)
		u, err := s.scanUnmarked(ctx, l, from, ids)
		// A later fragment may have brought the whole state back.
		for _, o := range state.Txns.AllOpen() {
			delete(u.open, o.First)
		}
		settled := u.stable >= from && (len(u.open) == 0 || len(u.commits) == 0)
		if err != nil || settled || from == first {
			return u, err
		}
	}
}

func (s *sealedLogs) scanUnmarked(ctx context.Context, l *fsm.Log, from fragment.LSN, ids []positions.TransactionalID) (unmarked, error) {
	u := unmarked{open: make(map[fragment.LSN]fragment.LSN), commits: make(map[txn.ID]string)}
	for _, id := range ids {
		if id.Last.Commit {
			u.commits[txn.ID{Producer: id.Last.Producer, Serial: id.Last.Serial}] = id.Name
		}
	}
	for b, err := range s.batches(ctx, l, from) {
		if err == nil {
			err = u.see(b)
		}
		if err != nil {
			return unmarked{}, err
		}
	}
	return u, nil
}

func (u *unmarked) see(b batchPart) error {
	if !b.Marker() {
		if b.Txn() != 0 {
			u.open[b.Txn()] = b.to - 1
		}
		return nil
	}
	delete(u.open, b.Txn())
	if b.Encrypted() { // a recovery has no keys
		return nil
	}
	info, err := txn.InfoOf(b.Batch)
	if err != nil {
		return err
	}
	delete(u.commits, info.ID)
	u.stable = info.Stable
	return nil
}

func (r *Report) addUnmarked(log string, u unmarked) {
	if len(u.open) == 0 {
		return
	}
	if len(u.commits) == 0 {
		r.Aborted = append(r.Aborted, AbortedTransaction{Logs: []string{log}, Groups: []string{}})
		return
	}
	ids := slices.Sorted(maps.Values(u.commits))
	for _, first := range slices.Sorted(maps.Keys(u.open)) {
		text := fmt.Sprintf("log %s, the transaction from LSN %d to %d: it may be the last commit of %q", log, first, u.open[first], ids)
		r.CommitsInDoubt = append(r.CommitsInDoubt, text)
	}
}
