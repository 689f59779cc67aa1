package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// changeAtRandom creates, replaces or deletes one of a few logs.
func changeAtRandom(s *State, rnd *rand.Rand) {
	id := fragment.LogID(1 + rnd.IntN(50))
	if l, ok := s.Log(id); ok && rnd.IntN(4) == 0 {
		s.dropLog(l)
		return
	}
	l := &Log{ID: id, Name: fmt.Sprint("log-", id), Released: rnd.IntN(2) == 0}
	if epoch := fragment.Epoch(rnd.IntN(4)); epoch != 0 {
		l.Extents = []Extent{{Epoch: epoch, End: fragment.LSN(rnd.IntN(2))}}
	}
	s.putLog(l)
}

func logsWhere(s *State, match func(*Log) bool) []*Log {
	return slices.DeleteFunc(slices.Collect(ascend(s.logs)), func(l *Log) bool { return !match(l) })
}

// The same Selection is used with a State, with older copies of it, and with copies that have changed since.
func TestSelectionAndLogsOnMatchAScan(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	released := func(l *Log) bool { return l.Released }
	selection := Select(released)
	states := []*State{New()}
	for range 500 {
		s := states[0]
		if rnd.IntN(3) == 0 {
			s = states[rnd.IntN(len(states))]
		}
		changes := rnd.IntN(4)
		if rnd.IntN(50) == 0 {
			changes = rnd.IntN(4 * changesMin)
		}
		for range changes {
			changeAtRandom(s, rnd)
		}
		if rnd.IntN(20) == 0 {
			states = append(states, s.Freeze().s)
		}
		require.True(t, slices.Equal(logsWhere(s, released), slices.Collect(selection.Logs(s))))
		onChain := logsWhere(s, func(l *Log) bool { return len(l.Extents) == 1 && l.Extents[0] == Extent{Epoch: 2} })
		require.True(t, slices.Equal(onChain, slices.Collect(s.LogsOn(2))))
		require.LessOrEqual(t, len(s.changes.ids), 2*changesMin)
	}
}

func TestSelectionLooksOnlyAtChangedLogs(t *testing.T) {
	s := New()
	for id := range fragment.LogID(1000) {
		s.putLog(&Log{ID: id + 1, Name: fmt.Sprint("log-", id)})
	}
	looks := 0
	selection := Select(func(*Log) bool { looks++; return true })
	require.Len(t, slices.Collect(selection.Logs(s)), 1000)
	s.putLog(&Log{ID: 1001, Name: "new"})
	require.Len(t, slices.Collect(selection.Logs(s.Freeze().s)), 1001)
	require.Len(t, slices.Collect(selection.Logs(s)), 1001)
	require.Equal(t, 1001, looks)
}
