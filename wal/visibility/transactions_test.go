package visibility

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// outcomes returns what a state says about each entry of a log.
func (l *testLog) outcomes(s *fragment.TxnState, fork *fragment.Fork) (all []Outcome) {
	for _, b := range l.batches {
		all = append(all, OutcomeOf(b, s, fork))
	}
	return all
}

// lookAhead returns a Lookahead that has seen the LSNs [from, to).
func (l *testLog) lookAhead(from, to fragment.LSN) *Lookahead {
	a := NewLookahead(from)
	for lsn := from; lsn < to; lsn++ {
		if l.lost[lsn] {
			a.Lose(lossAt(lsn))
		} else {
			a.See(l.batches[lsn-1], to)
		}
	}
	return a
}

func TestOutcomesByTheState(t *testing.T) {
	l := newLog(t, "a b - a+ b b! c")
	require.Equal(t, []Outcome{Show, Skip, Show, Skip, Skip, Skip, Wait}, l.outcomes(l.state, nil))
	require.Equal(t, []Outcome{Wait, Wait, Show, Skip, Wait, Skip, Wait}, l.outcomes(nil, nil), "no state is durable")
	older := newLog(t, "a b - a+ b b!").state
	require.Equal(t, Wait, OutcomeOf(l.batches[6], older, nil), "the transaction is newer than the state")

	pruned := *l.state
	pruned.Floor = 2
	require.Equal(t, []Outcome{Forgotten, Skip, Show, Skip, Skip, Skip, Wait}, l.outcomes(&pruned, nil))
}

func TestForkKnowsSharedTransactionsOnlyByTheirMarkers(t *testing.T) {
	// The fork shares 1 to 3 with its source's source, and 4 to 6 with its source.
	l := newLog(t, "a b a+ c - c! d d+")
	fork := &fragment.Fork{At: 7, Shared: []fragment.SharedExtent{{Log: 1, First: 1, End: 2}, {Log: 1, First: 2, End: 4}, {Log: 2, First: 4, End: 7}}}
	own := &fragment.TxnState{Version: 9}
	require.Equal(t, []Outcome{Forgotten, Forgotten, Skip, Forgotten, Show, Skip, Show, Skip}, l.outcomes(own, fork))

	for lsn, want := range map[fragment.LSN]struct {
		horizon fragment.LSN
		shared  bool
		outcome Outcome
	}{
		1: {4, true, Show},
		2: {4, true, Skip}, // open at the first fork point
		4: {7, true, Skip},
		7: {9, false, Show},
	} {
		horizon, shared := Horizon(lsn, own, fork)
		require.Equal(t, want.horizon, horizon, "LSN %d", lsn)
		require.Equal(t, want.shared, shared, "LSN %d", lsn)
		outcome, _ := l.lookAhead(lsn, horizon).Final(lsn, lsn, horizon, shared)
		require.Equal(t, want.outcome, outcome, "LSN %d", lsn)
	}
}

func TestLookaheadWaitsForTheMarker(t *testing.T) {
	l := newLog(t, "a b a a+ b!")
	for to, want := range map[fragment.LSN][]Outcome{1: {Forgotten, Forgotten}, 4: {Forgotten, Forgotten}, 5: {Show, Forgotten}, 6: {Show, Skip}} {
		a := l.lookAhead(1, to)
		require.Equal(t, want, []Outcome{a.Outcome(1, 1), a.Outcome(2, 2)}, "up to %d", to)
	}
	require.Equal(t, Forgotten, l.lookAhead(3, 6).Outcome(2, 2), "it began behind the entry")
	require.False(t, (*Lookahead)(nil).Covers(1))
}

func TestLookaheadForgetsOnlyWhatTheReaderHasPassed(t *testing.T) {
	l := newLog(t, "b"+strings.Repeat(" a a!", 100)+" b b!")
	a := l.lookAhead(1, l.tail())
	last := l.tail() - 2
	a.Pass(last)
	require.Equal(t, Skip, a.Outcome(1, last), "the transaction began before the reader's position")
	require.False(t, a.Covers(last-1))
	require.Len(t, a.aborted, 1)
}

func TestLookaheadNeverGuessesALostMarker(t *testing.T) {
	for script, want := range map[string]Outcome{
		"a a+?":     Lost,
		"a -? a+":   Show,
		"a -? a!":   Skip,
		"a -? a":    Skip, // the loss is before its last entry, so it was open at the fork point
		"a -? a -?": Lost,
		"a? - a+":   Lost, // the entry itself
	} {
		l := newLog(t, script)
		outcome, object := l.lookAhead(1, l.tail()).Final(1, 1, l.tail(), true)
		require.Equal(t, want, outcome, script)
		require.Equal(t, want == Lost, object == "the lost object", script)
	}
	outcome, object := newLog(t, "a -").lookAhead(1, 3).Final(1, 1, 4, false)
	require.Equal(t, Lost, outcome, "the log ends before the LSN that may be the marker")
	require.Equal(t, fragment.ChainsPrefix(), object)
}

func TestTransactionThatALostStateHadOpenIsAborted(t *testing.T) {
	for script, want := range map[string]Outcome{"a -": Skip, "a b b+": Skip, "a -?": Lost, "a a+": Show} {
		l := newLog(t, script)
		outcome, _ := l.lookAhead(1, l.tail()).Final(1, 1, l.tail(), false)
		require.Equal(t, want, outcome, script)
	}
}

func TestLossBeyondTheHorizonHadNoMarker(t *testing.T) {
	seen := newLog(t, "a - -?").lookAhead(1, 4)
	for horizon, want := range map[fragment.LSN]Outcome{3: Skip, 4: Lost} {
		outcome, _ := seen.Final(1, 1, horizon, true)
		require.Equal(t, want, outcome, "horizon %d", horizon)
	}
}

func TestLastCountsOnlyVisibleEntries(t *testing.T) {
	visible := []fragment.LSN{2, 3, 9, 10, 30}
	count := func(from, to fragment.LSN, most uint64) (n uint64, end fragment.LSN, _ error) {
		for _, lsn := range visible {
			if from <= lsn && lsn < to && n < most {
				n++
				end = lsn + 1
			}
		}
		return n, end, nil
	}
	for n := range uint64(8) {
		from, lacks, err := Last(3, 40, n, count)
		require.NoError(t, err)
		found, _, _ := count(from, 40, 99)
		require.Equal(t, min(n, 4), found, "the last %d", n)
		require.Equal(t, n-found, lacks, "the last %d", n)
		require.GreaterOrEqual(t, from, fragment.LSN(3))
	}
	_, _, err := Last(1, 9, 1, func(_, _ fragment.LSN, _ uint64) (uint64, fragment.LSN, error) { return 0, 0, api.ErrUnavailable })
	require.ErrorIs(t, err, api.ErrUnavailable)
}
