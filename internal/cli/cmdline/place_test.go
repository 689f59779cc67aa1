package cmdline

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

func TestParsePlace(t *testing.T) {
	now := time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)
	for in, want := range map[string]Place{
		"earliest": {Kind: PlaceEarliest},
		"tail":     {Kind: PlaceTail},
		"010":      {Kind: PlaceLSN, N: 10},
		"-100":     {Kind: PlaceLast, N: 100},
		"-5m":      {Kind: PlaceTime, Time: now.Add(-5 * time.Minute)},
	} {
		got, err := ParsePlace(in, now)
		require.NoError(t, err, in)
		require.Equal(t, want.Kind, got.Kind, in)
		require.Equal(t, want.N, got.N, in)
		require.True(t, want.Time.Equal(got.Time), "%s: %v", in, got.Time)
	}
	_, err := ParsePlace("0", now)
	require.ErrorContains(t, err, "want earliest, tail, an LSN")
}

func TestPositionOfPlace(t *testing.T) {
	at := time.Unix(1, 0)
	for _, c := range []struct {
		place Place
		want  wpd.Position
	}{
		{Place{}, wpd.Earliest},
		{Place{Kind: PlaceTail}, wpd.Tail},
		{Place{Kind: PlaceLSN, N: 7}, wpd.From(7)},
		{Place{Kind: PlaceLast, N: 7}, wpd.Last(7)},
		{Place{Kind: PlaceTime, Time: at}, wpd.At(at)},
	} {
		require.Equal(t, c.want, c.place.Position())
	}
}
