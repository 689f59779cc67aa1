package bench

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/cli/connect"
)

func TestChecksumLoop(t *testing.T) {
	for _, url := range []string{"mem://", connect.FileURL(t.TempDir())} {
		bucket, err := drivers.Open(t.Context(), url, blobstore.Options{})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, bucket.Close()) })
		keys, total := []string{"a", "b", "c"}, 0
		for i, size := range []int{1, 2 * checksumPiece, 5*checksumPiece + 7} {
			require.NoError(t, bucket.Create(t.Context(), keys[i], make([]byte, size)))
			total += size
		}

		var summed atomic.Int64
		read, err := checksumLoop(t.Context(), bucket, keys, 2, func(b ...[]byte) uint32 {
			summed.Add(int64(len(b[0])))
			return fragment.Checksum(b...)
		})
		require.NoError(t, err)
		require.EqualValues(t, total, read)
		require.EqualValues(t, 3*total, summed.Load(), "each byte is checksummed three times")

		var calls atomic.Uint32
		_, err = checksumLoop(t.Context(), bucket, keys, 2, func(...[]byte) uint32 { return calls.Add(1) })
		require.ErrorContains(t, err, "changed in memory")

		_, err = checksumLoop(t.Context(), bucket, []string{"missing", "a"}, 2, fragment.Checksum)
		require.ErrorContains(t, err, "missing")
	}
}

func TestBenchReadMeasuresChecksumLoop(t *testing.T) {
	const line = "read --size 64KiB --bytes 1MiB --rounds 1 --bucket mem://"
	r, _ := benchJSON(t, line+" --raw-fastest")
	require.Positive(t, r.ChecksumMBPerS)
	require.InDelta(t, r.MBPerS/r.ChecksumMBPerS, r.ChecksumRatio, 0.001)
	require.InDelta(t, r.MBPerS/r.RawMBPerS, r.Ratio, 0.001)
}
