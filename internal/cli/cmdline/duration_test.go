package cmdline

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDuration(t *testing.T) {
	for _, c := range []struct {
		in, out string
		want    time.Duration
	}{
		{"0", "0", 0}, {"0d", "0", 0}, {"90s", "1m30s", 90 * time.Second}, {"10m", "10m", 10 * time.Minute},
		{"1h10m", "1h10m", 70 * time.Minute}, {"7d", "7d", 168 * time.Hour}, {"2w", "14d", 336 * time.Hour},
		{"1.5d", "1d12h", 36 * time.Hour}, {"1w1d1ms", "8d1ms", 192*time.Hour + time.Millisecond},
	} {
		var d Duration
		require.NoError(t, d.Set(c.in))
		require.Equal(t, c.want, time.Duration(d), c.in)
		require.Equal(t, c.out, d.String())
		require.NoError(t, d.Set(c.out))
		require.Equal(t, c.want, time.Duration(d), c.out)
	}
	for _, bad := range []string{"", "7", "d", ".d", "1.2.3d", "7days", "1y", "1e3d", "7 d", "-1d", "1d-1h", "110000d"} {
		d := Duration(5)
		require.ErrorContains(t, d.Set(bad), bad)
		require.EqualValues(t, 5, d, bad)
	}
}
