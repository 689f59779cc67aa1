package txn

import (
	"context"
	"encoding/hex"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

func TestMarkerDataGolden(t *testing.T) {
	info := MarkerInfo{ID: ID{Producer: 1, Serial: 2}, Began: 3, Stable: 4, StableTime: 5}
	marker := info.Marker(1, true, 0)
	entries, err := marker.Entries()
	require.NoError(t, err)
	e, _ := entries.Next()
	require.Equal(t, "01000000000000000200000000000000030000000000000004000000000000000500000000000000", hex.EncodeToString(e.Data))
	read, err := InfoOf(marker)
	require.NoError(t, err)
	require.Equal(t, info, read)
}

func TestMarkerWithoutAllItsData(t *testing.T) {
	info, err := InfoOf(fragment.NewMarker(1, true, 0))
	require.NoError(t, err)
	require.Zero(t, info)
	_, err = InfoOf(fragment.NewMarker(1, true, 0, 1, 2, 3))
	require.Error(t, err)
}

func TestMarkersOfARange(t *testing.T) {
	l := newLog(t, "a b a+ - b! -? c c+? d d+")
	list := func(from, to fragment.LSN, most int) (seen []string, _ error) {
		err := Markers(t.Context(), l.read, 1, from, to, func(b fragment.Batch, m MarkerInfo) bool {
			seen = append(seen, fmt.Sprintf("%c %t", m.Producer, b.Commits()))
			return len(seen) < most
		})
		return seen, err
	}
	seen, err := list(3, 5, 9)
	require.NoError(t, err)
	require.Equal(t, []string{"a true"}, seen)

	seen, err = list(1, l.tail(), 2)
	require.NoError(t, err, "it has stopped before the loss")
	require.Equal(t, []string{"a true", "b false"}, seen)

	for _, most := range []int{2, 9} {
		seen, err = list(4, l.tail(), most)
		require.Equal(t, lossAt(6), err, "the first loss")
		require.Equal(t, []string{"b false", "d true"}, seen)
	}

	unavailable := func(context.Context, api.ReadRequest) (api.Stream, error) { return nil, api.ErrUnavailable }
	require.NoError(t, Markers(t.Context(), unavailable, 1, 3, 3, nil), "an empty range needs no read")
	require.ErrorIs(t, Markers(t.Context(), unavailable, 1, 3, 4, nil), api.ErrUnavailable)
}
