package memory

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal"
)

func TestMemoryLimit(t *testing.T) {
	require.EqualValues(t, (96+96+152)<<20, Limit(wal.Config{}))
	require.EqualValues(t, (24+152)<<20, Limit(wal.Config{Window: 1, FragmentBytes: 64 << 10, CacheBytes: -1}))
	require.EqualValues(t, (50+10+152)<<20, Limit(wal.Config{BufferBytes: 50 << 20, CacheBytes: 10 << 20}))
}
