package syntax

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
)

func TestParsePrefixStart(t *testing.T) {
	for s, want := range map[string]string{"Earliest": api.PrefixEarliest, "latest": api.PrefixTail, "AQID-x": "AQID-x"} {
		got, err := ParsePrefixStart(s)
		require.NoError(t, err, s)
		require.Equal(t, want, got, s)
	}
	for _, s := range []string{"", " ", "5", "-5", "-5m", "2026-01-31T15:04:05Z"} {
		_, err := ParsePrefixStart(s)
		require.ErrorContains(t, err, "works only for one log", "%q", s)
	}
}

func TestParseStart(t *testing.T) {
	now := time.Date(2026, 11, 22, 12, 0, 0, 0, time.UTC)
	for in, want := range map[string]Start{
		"earliest":                  {From: api.FromEarliest},
		"tail":                      {From: api.FromTail},
		"latest":                    {From: api.FromTail},
		"Tail":                      {From: api.FromTail},
		"010":                       {From: api.FromLSN, N: 10},
		"2026-01-31":                {From: api.FromTime, Time: time.Date(2026, 1, 31, 0, 0, 0, 0, time.UTC)},
		"2026-01-31 15:04:05":       {From: api.FromTime, Time: time.Date(2026, 1, 31, 15, 4, 5, 0, time.UTC)},
		"1":                         {From: api.FromLSN, N: 1},
		"18446744073709551615":      {From: api.FromLSN, N: 1<<64 - 1},
		"-1":                        {From: api.FromLast, N: 1},
		"-100":                      {From: api.FromLast, N: 100},
		"-5m":                       {From: api.FromTime, Time: now.Add(-5 * time.Minute)},
		"-1.5h":                     {From: api.FromTime, Time: now.Add(-90 * time.Minute)},
		"-0s":                       {From: api.FromTime, Time: now},
		"2026-01-31T15:04:05Z":      {From: api.FromTime, Time: time.Date(2026, 1, 31, 15, 4, 5, 0, time.UTC)},
		"2026-01-31T15:04:05.25Z":   {From: api.FromTime, Time: time.Date(2026, 1, 31, 15, 4, 5, 250e6, time.UTC)},
		"2026-01-31T15:04:05+01:00": {From: api.FromTime, Time: time.Date(2026, 1, 31, 14, 4, 5, 0, time.UTC)},
	} {
		got, err := ParseStart(in, now)
		require.NoError(t, err, in)
		require.Equal(t, want.From, got.From, in)
		require.Equal(t, want.N, got.N, in)
		require.True(t, want.Time.Equal(got.Time), "%s: %v", in, got.Time)
	}
	for _, in := range []string{
		"", "0", "-0", "-", "--5", "+5", "5m", "1e3", "0x10", "1_000", " 1", "-1 ", "18446744073709551616",
		"31.01.2026", "--5m", "-9999999999h", "２",
	} {
		_, err := ParseStart(in, now)
		require.ErrorContains(t, err, "want earliest, tail, an LSN", "%q", in)
	}
}
