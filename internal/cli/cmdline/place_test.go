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
		"earliest":                  {Kind: PlaceEarliest},
		"tail":                      {Kind: PlaceTail},
		"latest":                    {Kind: PlaceTail},
		"Tail":                      {Kind: PlaceTail},
		"010":                       {Kind: PlaceLSN, N: 10},
		"2026-01-31":                {Kind: PlaceTime, Time: time.Date(2026, 1, 31, 0, 0, 0, 0, time.UTC)},
		"2026-01-31 15:04:05":       {Kind: PlaceTime, Time: time.Date(2026, 1, 31, 15, 4, 5, 0, time.UTC)},
		"1":                         {Kind: PlaceLSN, N: 1},
		"18446744073709551615":      {Kind: PlaceLSN, N: 1<<64 - 1},
		"-1":                        {Kind: PlaceLast, N: 1},
		"-100":                      {Kind: PlaceLast, N: 100},
		"-5m":                       {Kind: PlaceTime, Time: now.Add(-5 * time.Minute)},
		"-1.5h":                     {Kind: PlaceTime, Time: now.Add(-90 * time.Minute)},
		"-0s":                       {Kind: PlaceTime, Time: now},
		"2026-01-31T15:04:05Z":      {Kind: PlaceTime, Time: time.Date(2026, 1, 31, 15, 4, 5, 0, time.UTC)},
		"2026-01-31T15:04:05.25Z":   {Kind: PlaceTime, Time: time.Date(2026, 1, 31, 15, 4, 5, 250e6, time.UTC)},
		"2026-01-31T15:04:05+01:00": {Kind: PlaceTime, Time: time.Date(2026, 1, 31, 14, 4, 5, 0, time.UTC)},
	} {
		got, err := ParsePlace(in, now)
		require.NoError(t, err, in)
		require.Equal(t, want.Kind, got.Kind, in)
		require.Equal(t, want.N, got.N, in)
		require.True(t, want.Time.Equal(got.Time), "%s: %v", in, got.Time)
	}
	for _, in := range []string{
		"", "0", "-0", "-", "--5", "+5", "5m", "1e3", "0x10", "1_000", " 1", "-1 ", "18446744073709551616",
		"31.01.2026", "--5m", "-9999999999h", "２",
	} {
		_, err := ParsePlace(in, now)
		require.ErrorContains(t, err, "want earliest, tail, an LSN", "%q", in)
	}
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
