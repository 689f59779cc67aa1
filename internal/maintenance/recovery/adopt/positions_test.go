package adopt

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

func stored(all ...positions.Position) []positions.Lister {
	return []positions.Lister{func(context.Context, positions.Offline) ([]positions.Position, error) { return all, nil }}
}

func TestSetsBackPositionsBeyondTheEnd(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		id := w.logOn(w.openChain("n1"), "a", 3)
		w.must(fsm.NewSetHold(id, "ahead", 9))
		w.must(fsm.NewSetHold(id, "inside", 2))
		w.save()
		in := w.input()
		in.Positions = stored(
			positions.Position{Kind: "cursor", Name: "at the end", Log: id, LSN: 4},
			positions.Position{Kind: "cursor", Name: "ahead", Log: id, LSN: 5},
			positions.Position{Kind: "cursor", Name: "of a deleted log", Log: 99, LSN: 5},
		)

		r := w.run(in)
		require.Equal(t, []SetBack{
			{Kind: "cursor", Name: "ahead", Log: "a", LogID: id, From: 5, To: 4},
			{Kind: "hold", Name: "ahead", Log: "a", LogID: id, From: 9, To: 4},
		}, r.SetBack)
		require.Equal(t, []api.Hold{{Name: "ahead", From: 4}, {Name: "inside", From: 2}}, r.log("a").Holds)
		require.Empty(t, r.MayBeAhead, "no journal is lost")
	})
}

func TestListsPositionsCommittedSinceJournalsWereLost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		id := w.logOn(w.openChain("n1"), "a", 3)
		in := w.input()
		in.Found.JournalsLostSince = now()
		in.Positions = stored(
			positions.Position{Kind: "cursor", Name: "early", Log: id, LSN: 1, Committed: now() - clockMargin - 1},
			positions.Position{Kind: "cursor", Name: "within the margin", Log: id, LSN: 2, Committed: now() - clockMargin},
			positions.Position{Kind: "cursor", Name: "of a deleted log", Log: 99, LSN: 2, Committed: now()},
			positions.Position{Kind: "group", Name: "pending", Log: id, Pending: fragment.OpenTxn{Producer: 7}},
		)
		require.Equal(t, []AheadPosition{
			{Kind: "cursor", Name: "within the margin", Log: "a", LogID: id, Next: 2},
			{Kind: "group", Name: "pending", Log: "a", LogID: id},
		}, w.run(in).MayBeAhead)
	})
}

func TestListsOpenTransactionsWithoutADecision(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.must(fsm.NewCreateInternalLog(fsm.TransactionLogsPrefix+"0", fsm.LogConfig{EntryBytesMax: 1000}, now()))
		w.save()
		e := w.openChain("n1")
		a, b := w.logOn(e, "a", 3), w.logOn(e, "b", 1)
		undecided := fragment.OpenTxn{First: 1, Producer: 7, Epoch: 2, Serial: 5}
		decided := fragment.OpenTxn{First: 2, Producer: 8, Serial: 1}
		unknown := fragment.OpenTxn{First: 3, Producer: 9, Serial: 1}
		w.note(a, nil, &fragment.TxnState{Version: 4, Open: []fragment.OpenTxn{undecided, decided, unknown}})
		w.note(b, nil, &fragment.TxnState{Version: 2, Open: []fragment.OpenTxn{undecided}})

		in := w.input()
		in.Positions = stored(
			positions.Position{Kind: "group", Name: "billing", Log: a, Pending: undecided},
			positions.Position{Kind: "group", Name: "billing", Log: b, Pending: undecided},
		)
		in.Transactions = func(context.Context, positions.Offline) ([]positions.TransactionalID, error) {
			return []positions.TransactionalID{
				{Name: "undecided", Producer: 7, Last: txn.Decision{Producer: 7, Serial: 4, Commit: true}},
				{Name: "decided", Producer: 10, Last: txn.Decision{Producer: 8, Serial: 1, Commit: true}}, // it has a new producer id
			}, nil
		}
		require.Equal(t, []AbortedTransaction{
			{Producer: 9, Logs: []string{"a"}, Groups: []string{}},
			{ID: "undecided", Producer: 7, Epoch: 2, Logs: []string{"a", "b"}, Groups: []string{"billing"}},
		}, w.run(in).Aborted)
	})
}
