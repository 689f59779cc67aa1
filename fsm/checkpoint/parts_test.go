package checkpoint

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestPartsRoundTrip(t *testing.T) {
	data := make([]byte, 2*partBytes+1)
	_, err := rand.NewChaCha8([32]byte{}).Read(data)
	require.NoError(t, err)
	for size, count := range map[int]int{1: 1, partBytes: 1, 2*partBytes + 1: 3} {
		var stored [][]byte
		w := &partWriter{create: func(n int, b []byte) error {
			require.Len(t, stored, n)
			stored = append(stored, b)
			return nil
		}}
		for b := range slices.Chunk(data[:size], 1_000_003) {
			n, err := w.Write(b)
			require.NoError(t, err)
			require.Equal(t, len(b), n)
		}
		require.NoError(t, w.flush())
		require.Len(t, w.parts, count)
		for n, b := range stored {
			require.Equal(t, part{Size: int64(min(partBytes, size-n*partBytes)), Checksum: fragment.Checksum(b)}, w.parts[n])
		}
		read, err := io.ReadAll(&partReader{count: count, read: func(n int) ([]byte, error) { return stored[n], nil }})
		require.NoError(t, err)
		require.True(t, bytes.Equal(data[:size], read))
	}
}

func TestPartsPassTheStoresErrorOn(t *testing.T) {
	failure := errors.New("the store is down")
	_, err := (&partWriter{create: func(int, []byte) error { return failure }}).Write(make([]byte, partBytes))
	require.ErrorIs(t, err, failure)
	_, err = io.ReadAll(&partReader{count: 2, read: func(int) ([]byte, error) { return nil, failure }})
	require.ErrorIs(t, err, failure)
}

func TestManifestThatCannotBeReadIsNotWritten(t *testing.T) {
	full := []part{{Size: partBytes, Checksum: math.MaxUint32}}
	_, err := manifest{Parts: slices.Repeat(full, 12<<30/partBytes)}.encode()
	require.NoError(t, err)
	_, err = manifest{Parts: slices.Repeat(full, 2000)}.encode()
	require.ErrorContains(t, err, "the limit is 65536")
}

func TestReadAheadFetchesOnePartMore(t *testing.T) {
	failure := errors.New("the store is down")
	var asked []int
	read := func(_ context.Context, n int) ([]byte, error) {
		asked = append(asked, n)
		if n == 3 {
			return nil, failure
		}
		return []byte{byte(n)}, nil
	}
	parts, stop := readAhead(t.Context(), 5, read)
	_, err := parts.Read(make([]byte, 1))
	require.NoError(t, err)
	stop()
	require.Equal(t, []int{0, 1}, asked)

	asked = nil
	parts, stop = readAhead(t.Context(), 5, read)
	data, err := io.ReadAll(parts)
	stop()
	require.ErrorIs(t, err, failure)
	require.Equal(t, []byte{0, 1, 2}, data)
	require.Equal(t, []int{0, 1, 2, 3}, asked)
}
