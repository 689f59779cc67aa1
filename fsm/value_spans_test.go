package fsm

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func newSpanned(t *testing.T) *recovering {
	r := newRecovering(t, 7)
	r.do(NewGrantChain("n", 1, Grant{Window: 1}))
	r.do(NewAttach(1, 1, 1, 0, false))
	return r
}

func TestValueSpans(t *testing.T) {
	r := newSpanned(t)
	trim := func(before, want fragment.LSN) {
		t.Helper()
		require.Equal(t, want, r.do(NewTrim(1, before, 100)).Log.Start())
	}
	r.do(NewOpenValueSpan(1, 7, 9, 5))
	r.do(NewCloseValueSpan(1, 7, 10, 20))
	r.do(NewCloseValueSpan(1, 7, 10, 20))
	r.do(NewOpenValueSpan(1, 9, 30, 6))

	snapshot := snapshotOf(t, r.State)
	golden, err := os.ReadFile("testdata/value_spans.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	r.State, err = Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)

	fork := r.do(NewForkLog(NewCreateLog("fork", LogConfig{EntryBytesMax: 100}, 1).GetCreateLog(), 1, 40, 1)).Log
	require.Equal(t, []ValueSpan{{First: 10, Last: 20}, {First: 30, Last: 39}}, fork.ValueSpans)

	trim(20, 10)
	trim(21, 21)
	trim(50, 30)
	r.do(NewCloseValueSpan(1, 9, 0, 0))
	require.Empty(t, r.do(NewTrim(1, 50, 100)).Log.ValueSpans)
	trim(50, 50)

	for _, c := range [][3]fragment.LSN{{0, 60, 0}, {1, 0, 0}, {1, 61, 60}, {1, 0, 60}} {
		command := NewCloseValueSpan(1, uint64(c[0]), c[1], c[2])
		command.GetSetValueSpan().Open = c[2] == 0
		result, err := r.Apply(r.AppliedIndex()+1, command)
		require.NoError(t, err)
		require.ErrorAs(t, result.Err, new(*InvalidError))
	}
}

// The values always overlap, and there are more of them than a log has spans.
func TestJoinedSpansKeepValuesAndLetTrimsProceed(t *testing.T) {
	const values, length = 2000, 30
	r := newSpanned(t)
	random := rand.New(rand.NewPCG(1, 2))
	var all []ValueSpan
	var l *Log
	for i := range fragment.LSN(values) {
		x := ValueSpan{First: 10*i + 1, Last: 10*i + 12 + fragment.LSN(random.IntN(length-12))}
		all = append(all, x)
		l = r.do(NewCloseValueSpan(1, 0, x.First, x.Last)).Log
	}
	require.Len(t, l.ValueSpans, closedSpansMax)
	for _, x := range all {
		point := l.TrimPoint(x.Last)
		require.LessOrEqual(t, point, x.First)
		require.Less(t, x.First-point, fragment.LSN(10*values/20), "a trim keeps at most a twentieth of the log too much")
	}

	for i := range uint64(openSpansMax + 10) {
		l = r.do(NewOpenValueSpan(1, i+1, 30000+fragment.LSN(i), 1)).Log
	}
	require.Len(t, l.ValueSpans, closedSpansMax+openSpansMax)
	require.EqualValues(t, 30000, l.TrimPoint(40000))
}

func TestUnknownValuesStopEveryTrim(t *testing.T) {
	r := newSpanned(t)
	r.do(NewOpenValueSpan(1, UnknownValues, 50, 0))
	require.EqualValues(t, 1, r.do(NewTrim(1, 20, 100)).Log.Start(), "a value that ends at LSN 50 may begin at LSN 1")
	for at, want := range map[fragment.LSN]fragment.LSN{50: 0, 51: 50} {
		create := NewCreateLog(fmt.Sprint("fork", at), LogConfig{EntryBytesMax: 100}, 1).GetCreateLog()
		require.Equal(t, want, r.do(NewForkLog(create, 1, at, 1)).Log.UnknownValuesFrom())
	}
	for i := range uint64(openSpansMax + 1) {
		require.EqualValues(t, 50, r.do(NewOpenValueSpan(1, i+1, 90, 1)).Log.UnknownValuesFrom())
	}
	r.do(NewCloseValueSpan(1, UnknownValues, 0, 0))
	require.EqualValues(t, 20, r.do(NewTrim(1, 20, 100)).Log.Start())
}
