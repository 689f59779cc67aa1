package syntax

import (
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/require"
)

func TestParseDuration(t *testing.T) {
	for s, want := range map[string]time.Duration{
		"90s": 90 * time.Second, "7d": 168 * time.Hour, "2w": 336 * time.Hour, "1.5d": 36 * time.Hour,
		"1w1d1ms": 192*time.Hour + time.Millisecond, "-1d": -24 * time.Hour, "106751d": 106751 * 24 * time.Hour,
	} {
		got, err := ParseDuration(s)
		require.NoError(t, err, s)
		require.Equal(t, want, got, s)
	}
	for _, s := range []string{"", "7", "d", "1.2.3d", "7days", "1y", "106752d"} {
		_, err := ParseDuration(s)
		require.ErrorContains(t, err, `"`+s+`" is no duration`)
	}
}

func TestLacksZone(t *testing.T) {
	for s, want := range map[string]bool{
		"2026-12-26": true, "2026-12-26 10:00": true,
		"2026-12-26 UTC": false, "2026-12-26T10:00Z": false, "2026-12-26 10:00+01": false, "-7d": false, "now": false,
	} {
		require.Equal(t, want, LacksZone(s), s)
	}
}

func TestParseTime(t *testing.T) {
	in := func(zone string) time.Time {
		l, err := time.LoadLocation(zone)
		require.NoError(t, err)
		return time.Date(2026, 12, 26, 12, 0, 0, 0, time.UTC).In(l)
	}
	berlin := in("Europe/Berlin")
	for s, want := range map[string]string{
		"2026-12-26":                  "2026-12-25T23:00:00Z",
		"2026-12-26 10:00":            "2026-12-26T09:00:00Z",
		"2026-07-01 9:30":             "2026-07-01T07:30:00Z",
		"2026-12-26T10:00:01.5":       "2026-12-26T09:00:01.5Z",
		"2026-12-26t10:00z":           "2026-12-26T10:00:00Z",
		"2026-12-26 UTC":              "2026-12-26T00:00:00Z",
		"2026-12-26 10:00:00 +0530":   "2026-12-26T04:30:00Z",
		"2026-12-26 10:00-07":         "2026-12-26T17:00:00Z",
		"2026-12-26T10:00:00,5+01:00": "2026-12-26T09:00:00.5Z",
		"2026-03-29 01:59":            "2026-03-29T00:59:00Z",
		"2026-03-29 03:00":            "2026-03-29T01:00:00Z",
		"-7d":                         "2026-12-19T12:00:00Z",
		"now":                         "2026-12-26T12:00:00Z",
		"latest":                      "2026-12-26T12:00:00Z",
	} {
		got, err := ParseTime(s, berlin)
		require.NoError(t, err, s)
		require.Equal(t, want, got.UTC().Format(time.RFC3339Nano), s)
	}
	for s, want := range map[string]string{
		"2026-03-29 02:30": "skip", "2026-10-25 02:30": "2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00",
		"2026-02-30": "no such date", "2026-26-12": "no such date", "2026-12-26 25:00": "no such date",
		"01/02/2026": "want a time", "2026-12-26 10:00 CST": "want a time", "2026-12-26 10:00+01Z": "want a time", "7d": "want a time", "": "want a time",
	} {
		_, err := ParseTime(s, berlin)
		require.ErrorContains(t, err, want, s)
	}
	got, err := ParseTime("2018-11-04", in("America/Sao_Paulo"))
	require.NoError(t, err, "a day without a midnight")
	require.Equal(t, "2018-11-04T01:00:00-02:00", got.Format(time.RFC3339))
}
