package segment

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
)

// The writer adds 1,000 fragments between the sealer's search and its first create.
func TestSealCatchesUpBySums(t *testing.T) {
	const early, total = 10, 1010
	b := build(t, total, Options{}, threeLogs)
	late := make(map[string][]byte)
	for n := uint64(early + 1); n <= total; n++ {
		late[chainKey(n)] = b.object(n)
		b.lose(n)
	}
	arrive := sync.OnceFunc(func() {
		for key, body := range late {
			b.mem.Put(key, body)
		}
	})
	var requests atomic.Int64
	b.Hook(func(_ context.Context, op blobtest.Op) error {
		requests.Add(1)
		if op.Kind == blobtest.Create {
			arrive()
		}
		return nil
	})
	x, err := Seal(t.Context(), b.store, b.request(8))
	require.NoError(t, err)
	require.Less(t, requests.Load(), int64(total/3))
	b.check(x, total+1, true)

	again, err := Seal(t.Context(), b.store, b.request(8))
	require.NoError(t, err)
	require.Equal(t, x.Index, again.Index, "a later sealer arrives at the same index")
}
