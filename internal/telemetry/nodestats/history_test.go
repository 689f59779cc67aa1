package nodestats

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

func TestHistory(t *testing.T) {
	var h History
	var entries uint64
	run := func(from, to int64) {
		for second := from; second < to; second++ {
			entries += 10
			h.Add(&adminv1.Stats{NowMicros: second * 1e6, AppendedEntries: entries, AckP99Micros: uint64(second % 5), Requests: &adminv1.RequestCounts{Create: entries, Read: entries}})
		}
	}
	run(99, 105)
	require.Empty(t, h.Intervals(), "the first is not over")
	run(105, 106)
	require.Equal(t, []*adminv1.Activity{{EndMicros: 105e6, AppendedEntries: 50, Requests: 100, Creates: 50, AckP99Micros: 4}}, h.Intervals())

	run(106, 10_001)
	all := h.Intervals()
	require.Len(t, all, 720)
	require.EqualValues(t, 10_000e6, all[719].GetEndMicros())

	run(9000, 9006) // the clock is set back
	all = h.Intervals()
	require.EqualValues(t, 9005e6, all[len(all)-1].GetEndMicros())
	for i := 1; i < len(all); i++ {
		require.EqualValues(t, 5e6, all[i].GetEndMicros()-all[i-1].GetEndMicros())
	}
}
