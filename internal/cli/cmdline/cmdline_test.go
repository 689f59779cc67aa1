package cmdline

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDistance(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want int
	}{{"", "", 0}, {"abc", "abc", 0}, {"", "abc", 3}, {"abc", "", 3}, {"abc", "abd", 1}, {"abc", "acb", 1}, {"abc", "ab", 1}, {"kitten", "sitting", 3}, {"ab", "cd", 2}} {
		require.Equal(t, c.want, distance(c.a, c.b), "%q %q", c.a, c.b)
		require.Equal(t, c.want, distance(c.b, c.a), "%q %q", c.b, c.a)
	}
}

func TestByteSize(t *testing.T) {
	for in, want := range map[string]ByteSize{
		"0": 0, "1": 1, "65536": 65536, "64KiB": 65536, "64kib": 65536, "64Ki": 65536, "1GiB": 1 << 30, "1.5GiB": 3 << 29,
		"8MB": 8e6, "8 MB": 8e6, "1k": 1000, "2T": 2e12,
	} {
		var b ByteSize
		require.NoError(t, b.Set(in), in)
		require.Equal(t, want, b, in)
	}
	for _, in := range []string{"", "x", "-1", "1x", "KiB", "1e30", "9999999TiB", "1 2", "NaN"} {
		var b ByteSize
		require.Error(t, b.Set(in), in)
	}
	for want, b := range map[string]ByteSize{"0": 0, "1000": 1000, "1KiB": 1024, "3MiB": 3 << 20, "1GiB": 1 << 30} {
		require.Equal(t, want, b.String())
	}
}
