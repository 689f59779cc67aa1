package stores_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/testcluster/stores"
	"github.com/wpd-io/wpd/testcluster/tamper"
)

// TestTakeAway takes a bucket away in the middle of creates: none of them makes it
// again, and it comes back with all that it had.
func TestTakeAway(t *testing.T) {
	s := stores.Start(t, stores.S3)
	proxy, err := tamper.Start(s.Addr(), nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, proxy.Close()) })
	s.SetenvVia(t, proxy.Addr())
	url := s.URLVia(t, proxy.Addr())
	b, err := drivers.Open(t.Context(), url, blobstore.Options{MaxAttempts: 2})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.Close()) })
	body := make([]byte, 256<<10)
	for round := range 5 {
		const creates = 16
		made := make(chan string, creates)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range creates {
			wg.Go(func() {
				if key := fmt.Sprintf("%d/%d", round, i); b.Create(ctx, key, body) == nil {
					made <- key
				}
			})
		}
		go func() { wg.Wait(); close(made) }()
		keys := []string{<-made}
		var back func() error
		require.NoError(t, proxy.Between(t.Context(), func() (err error) {
			back, err = s.TakeAway(url)
			return err
		}))
		time.AfterFunc(200*time.Millisecond, cancel) // those that are refused would go on trying
		for key := range made {
			keys = append(keys, key)
		}
		_, _, err = b.ReadRange(t.Context(), keys[0], 0, 1)
		require.ErrorContains(t, err, "the bucket does not exist")

		require.NoError(t, back())
		for _, key := range keys {
			_, _, err = b.ReadRange(t.Context(), key, 0, 1)
			require.NoError(t, err)
		}
	}
}
