// The race detector writes shadow memory for every allocation.
//go:build !race

package memory

import (
	"bytes"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// Go clears a whole allocation if any of its pages was in use before.
func TestBallastStaysUntouched(t *testing.T) {
	resident := func() int {
		status, err := os.ReadFile("/proc/self/status")
		require.NoError(t, err)
		m := regexp.MustCompile(`RssAnon:\s+(\d+) kB`).FindSubmatch(status)
		require.NotNil(t, m)
		kib, err := strconv.Atoi(string(m[1]))
		require.NoError(t, err)
		return kib << 10
	}
	runtime.KeepAlive(bytes.Repeat([]byte{1}, 8<<20))
	runtime.GC()

	const size = 128 << 20
	t.Cleanup(func() { ballast = nil })
	before := resident()
	TakeBallast(size)
	require.Len(t, ballast, size)
	require.Less(t, resident()-before, size/2)
}
