package segment

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
)

func TestFindEnd(t *testing.T) {
	mem := blobtest.NewMem()
	store := blobstore.New(mem, blobstore.Options{})
	put := func(key, n uint64) fragment.Head {
		o := fragment.Encode(fragment.Head{Kind: fragment.KindFragment, Epoch: testChain.Epoch, N: n, Cluster: testChain.Cluster}, &fragment.Directory{})
		require.NoError(t, store.Create(t.Context(), fragment.ChainKey(testChain.Epoch, key), o.Parts...))
		return o.Head
	}
	find := func() End {
		end, err := FindEnd(t.Context(), store, testChain, nil)
		require.NoError(t, err)
		return end
	}
	require.Zero(t, find())
	const probed = 1 + endProbes*endProbeDistance
	const length = probed + listedMax + 7
	for n := uint64(1); n <= length; n++ {
		head := put(n, n)
		if n == 1 || n == endProbeDistance || n == endProbeDistance+1 || n == probed || n == probed+listedMax || n == length {
			require.Equal(t, End{Durable: n - min(n, testChain.Window), Last: head}, find())
		}
	}
	put(length+1, 1)
	require.Zero(t, find(), "a misplaced object proves nothing")
}
