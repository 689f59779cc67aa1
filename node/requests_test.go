package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// Rates leave out the start, are averaged over at least a minute, and forget after an hour.
func TestRequestRatesCoverTheLastHour(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := blobstore.New(blobtest.NewMem(), blobstore.Options{})
		var h requestHistory
		require.NoError(t, store.Create(t.Context(), "start", nil))
		h.add(store.Requests())
		require.NoError(t, store.Create(t.Context(), "a", nil))
		require.NoError(t, store.Delete(t.Context(), "a"))
		require.Equal(t, api.RequestRates{Create: 60, Delete: 60}, h.rates(store))
		for _, want := range []api.RequestRates{{Create: 2, Delete: 2}, {}} {
			for range rateWindow / 2 / sampleEvery {
				time.Sleep(sampleEvery)
				h.add(store.Requests())
			}
			require.Equal(t, want, h.rates(store))
		}
	})
}
