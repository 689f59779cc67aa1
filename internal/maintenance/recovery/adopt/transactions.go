package adopt

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
)

// AbortedTransaction is a transaction that was open in what a recovery kept. The nodes abort it when they start.
type AbortedTransaction struct {
	ID       string   `json:"id"` // empty if the record of it is lost
	Producer int64    `json:"producer_id"`
	Epoch    int16    `json:"epoch"`
	Logs     []string `json:"logs"`
	Groups   []string `json:"groups"`
}

// listAborts reports the transactions that are open in logs or among stored positions, and have no decision.
func (a *adoption) listAborts(ctx context.Context, logs *sealedLogs, stored []positions.Position) error {
	if a.in.Transactions == nil || !a.state.UsesTransactions() {
		return nil
	}
	ids, err := a.in.Transactions(ctx, logs)
	if err != nil {
		return err
	}
	byProducer := make(map[int64]positions.TransactionalID)
	for _, id := range ids {
		byProducer[id.Producer] = id
		byProducer[id.Last.Producer] = id
	}
	type transaction struct {
		producer int64
		serial   uint64
	}
	found := make(map[transaction]*AbortedTransaction)
	// abortOf returns the report's entry for a transaction. The entry of one that has a decision is not kept.
	abortOf := func(o fragment.OpenTxn) *AbortedTransaction {
		id := byProducer[o.Producer]
		key := transaction{o.Producer, o.Serial}
		t := cmp.Or(found[key], &AbortedTransaction{ID: id.Name, Producer: o.Producer, Epoch: o.Epoch, Logs: []string{}, Groups: []string{}})
		decided := id.Last.Producer == o.Producer && id.Last.Serial == o.Serial
		if !decided {
			found[key] = t
		}
		return t
	}
	for l := range a.state.Logs("") {
		state, _, err := logs.lastState(ctx, l)
		if err != nil {
			return err
		}
		for _, o := range state.Txns.AllOpen() {
			t := abortOf(o)
			t.Logs = append(t.Logs, l.Name)
		}
	}
	for _, p := range stored {
		if p.Pending.Producer == 0 {
			continue
		}
		if t := abortOf(p.Pending); !slices.Contains(t.Groups, p.Name) {
			t.Groups = append(t.Groups, p.Name)
		}
	}
	for _, t := range found {
		a.report.Aborted = append(a.report.Aborted, *t)
	}
	slices.SortFunc(a.report.Aborted, func(x, y AbortedTransaction) int {
		return cmp.Or(cmp.Compare(x.ID, y.ID), cmp.Compare(x.Producer, y.Producer))
	})
	return nil
}

// lastState returns the state of a log from the last chain that holds anything of it, and that chain. Both
// are zero if there is none.
func (s *sealedLogs) lastState(ctx context.Context, l *fsm.Log) (fragment.LogState, fragment.Epoch, error) {
	for _, x := range slices.Backward(l.AllExtents()) {
		v, stored := s.viewOf(x.Epoch)
		if !stored {
			continue
		}
		st, ok, err := s.reader.State(ctx, v, l.ID)
		if err != nil && !errs.Damaged(err) { // findLosses has reported damage
			return fragment.LogState{}, 0, fmt.Errorf("read the state of log %s: %w", l.Name, err)
		}
		if ok && st.Attachment >= x.Attachment {
			return st, x.Epoch, nil
		}
	}
	return fragment.LogState{}, 0, nil
}
