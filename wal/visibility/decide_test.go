package visibility

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// decisions returns what Decide says about each entry of a log.
func (l *testLog) decisions(t *testing.T, s *fragment.TxnState, fork *fragment.Fork) (all []Outcome) {
	for _, b := range l.batches {
		o, object, err := Decide(b, b.From(), s, fork, func(horizon fragment.LSN) (*Lookahead, error) {
			return l.lookAhead(b.From(), horizon), nil
		})
		require.NoError(t, err)
		require.Equal(t, o == Lost, object != "", "only a loss names an object")
		all = append(all, o)
	}
	return all
}

func TestDecideScansOnlyForWhatTheStateHasForgotten(t *testing.T) {
	l := newLog(t, "a b - a+ b! c")
	want := []Outcome{Show, Skip, Show, Skip, Skip, Wait}
	pruned := *l.state
	pruned.Floor = 3
	pruned.Aborted = nil
	require.Equal(t, want, l.decisions(t, l.state, nil))
	require.Equal(t, want, l.decisions(t, &pruned, nil))

	failing := func(fragment.LSN) (*Lookahead, error) { return nil, api.ErrUnavailable }
	_, _, err := Decide(l.batches[0], 1, l.state, nil, failing)
	require.NoError(t, err)
	_, _, err = Decide(l.batches[0], 1, &pruned, nil, failing)
	require.ErrorIs(t, err, api.ErrUnavailable)
}

func TestDecideLosesATransactionThatNoStateKnows(t *testing.T) {
	l := newLog(t, "a - b")
	require.Equal(t, []Outcome{Wait, Show, Lost}, l.decisions(t, newLog(t, "a").state, nil))
	require.Equal(t, []Outcome{Lost, Show, Lost}, l.decisions(t, nil, nil))

	// A fork's own entry cannot continue a transaction of its source.
	fork := &fragment.Fork{At: 2, Shared: []fragment.SharedExtent{{Log: 1, First: 1, End: 2}}}
	require.Equal(t, []Outcome{Skip, Lost}, newLog(t, "a a").decisions(t, nil, fork))
}

func TestLastHorizonCoversAllThatIsForgotten(t *testing.T) {
	fork := &fragment.Fork{At: 7}
	require.EqualValues(t, 3, LastHorizon(3, nil, nil), "nothing is forgotten")
	require.EqualValues(t, 7, LastHorizon(3, &fragment.TxnState{Version: 20}, fork))
	require.EqualValues(t, 20, LastHorizon(3, &fragment.TxnState{Version: 20, Floor: 9}, fork))
	require.EqualValues(t, 25, LastHorizon(25, &fragment.TxnState{Version: 20, Floor: 9}, fork))
}

func TestStableEndsAtTheOldestOpenTransaction(t *testing.T) {
	s := newLog(t, "a b - a+ c").state
	require.EqualValues(t, 2, Stable(s, 1, 6))
	require.EqualValues(t, 4, Stable(s, 4, 6), "it began before the trim point")
	require.EqualValues(t, 3, Stable(s, 4, 3), "the tail is older than the trim")
	require.EqualValues(t, 6, Stable(nil, 1, 6))
}
