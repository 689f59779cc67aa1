package cmdline

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestParseExpires(t *testing.T) {
	now := time.Date(2030, 1, 30, 12, 0, 0, 0, time.UTC)
	for s, want := range map[string]time.Duration{"30d": 720 * time.Hour, "2030-01-31": 12 * time.Hour, "2030-01-30T14:00:00+01:00": time.Hour} {
		got, err := ParseExpires(s, now)
		require.NoError(t, err, s)
		require.Equal(t, want, got, s)
	}
	for s, says := range map[string]string{
		"0": "leave it out", "-1d": "in the past", "2030-01-30": "in the past", "2030-02-30": "no such date", "soon": "want a duration", "9999-01-01": "292 years",
	} {
		_, err := ParseExpires(s, now)
		require.ErrorContains(t, err, says, s)
	}
}
