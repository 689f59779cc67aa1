package memory

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestHugePages: what Go takes next lies where the kernel was asked for huge pages.
func TestHugePages(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil {
		t.Skip("this kernel has no transparent huge pages")
	}
	asked := func() (bytes int64) {
		maps, err := os.ReadFile("/proc/self/smaps")
		require.NoError(t, err)
		size := int64(0)
		for line := range strings.Lines(string(maps)) {
			switch f := strings.Fields(line); f[0] {
			case "Size:":
				size, err = strconv.ParseInt(f[1], 10, 64)
				require.NoError(t, err)
			case "VmFlags:":
				if strings.Contains(line, " hg") {
					bytes += size << 10
				}
			}
		}
		return bytes
	}
	const want = 200 << 20
	preferHugePages(want)
	require.GreaterOrEqual(t, asked(), int64(want))
}
