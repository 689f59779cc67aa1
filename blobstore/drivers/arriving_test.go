package drivers_test

import (
	"context"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/testcluster/stores"
)

// TestReadArriving: what is read is shown as it comes, in the memory that is returned.
func TestReadArriving(t *testing.T) {
	for name, url := range map[string]string{"mem": "mem://", "file": "file://" + t.TempDir()} {
		t.Run(name, func(t *testing.T) { arrives(t, url) })
	}
}

// TestReadArrivingStores is TestReadArriving on a real server of each kind.
func TestReadArrivingStores(t *testing.T) {
	stores.Each(t, func(t *testing.T, s *stores.Server) { arrives(t, s.URL(t)) })
}

func arrives(t *testing.T, url string) {
	b, err := drivers.Open(t.Context(), url, blobstore.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, b.Close()) }()
	object := make([]byte, 3<<20+5)
	rand.NewChaCha8([32]byte{}).Read(object) //nolint:errcheck // never fails
	require.NoError(t, b.Create(t.Context(), "k", object))
	for _, c := range []struct{ offset, length, want int64 }{
		{0, math.MaxInt64, 3<<20 + 5}, {1 << 20, 1 << 20, 1 << 20}, {3 << 20, 64, 5},
	} {
		var shown [][]byte
		data, size, err := b.Read(t.Context(), storecall.Read{Key: "k", Offset: c.offset, Length: c.length, Seen: func(data []byte) { shown = append(shown, data) }})
		require.NoError(t, err)
		require.EqualValues(t, len(object), size)
		require.Equal(t, object[c.offset:c.offset+c.want], data)
		require.GreaterOrEqual(t, int64(len(shown)), 1+c.want>>20)
		before := 0
		for _, part := range shown {
			require.Greater(t, len(part), before)
			require.Same(t, &data[0], &part[0])
			before = len(part)
		}
		require.Len(t, data, before, "not all of it was shown")
	}
	_, _, err = b.Read(context.Background(), storecall.Read{Key: "nothing", Length: 64, Seen: func([]byte) { t.Error("shown what is not there") }})
	require.Error(t, err)
}
