package visibility

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

func TestExtentsOfAFork(t *testing.T) {
	sourceKey, ownKey := fragment.KeyID{1}, fragment.KeyID{2}
	trimmed := fragment.SharedExtent{Log: 1, Epoch: 1, Attachment: 1, First: 1, End: 3}
	want := []fragment.SharedExtent{
		{Log: 2, Epoch: 1, Attachment: 2, First: 3, End: 6, Key: sourceKey},
		{Log: 3, Epoch: 1, Attachment: 3, First: 6, End: 8, Key: ownKey},
		{Log: 3, Epoch: 2, Attachment: 4, First: 8, End: 10, Key: ownKey},
	}
	l := &fsm.Log{
		ID: 3, First: 4, Config: fsm.LogConfig{Key: ownKey},
		Fork:    &fragment.Fork{At: 6, Shared: []fragment.SharedExtent{trimmed, want[0]}},
		Extents: []fsm.Extent{{Epoch: 1, Attachment: 3, First: 6, End: 8}, {Epoch: 2, Attachment: 4, First: 8, End: 10}},
	}
	require.Equal(t, want, Extents(l, 10))

	for _, x := range want {
		for lsn := max(x.First, l.First); lsn < x.End; lsn++ {
			got, shared, found := ExtentAt(l, lsn)
			require.True(t, found, "LSN %d", lsn)
			require.Equal(t, lsn < 6, shared, "LSN %d", lsn)
			if lsn >= 8 {
				require.Zero(t, got.End, "the last extent has no end")
				got.End = x.End
			}
			require.Equal(t, x, got, "LSN %d", lsn)
		}
	}
	require.Zero(t, testing.AllocsPerRun(10, func() { ExtentAt(l, 7) }))

	l.Fork = nil
	_, _, found := ExtentAt(l, 5)
	require.False(t, found)
}

func TestCheckKeptNamesWhereToGoOn(t *testing.T) {
	l := &fsm.Log{First: 8, Base: &fragment.Base{Start: 3, To: 8}}
	require.Equal(t, &api.TrimmedError{LSN: 2, First: 3}, CheckKept(l, 2))
	require.Equal(t, &api.TrimmedError{LSN: 3, First: 8}, CheckKept(l, 3), "the base has it")
	require.NoError(t, CheckKept(l, 8))
}
