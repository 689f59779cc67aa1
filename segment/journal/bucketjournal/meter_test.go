package bucketjournal

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestMeterCountsAndReportsLastingFailure(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var down atomic.Bool
		faults := blobtest.NewFaults(blobtest.NewMem())
		faults.Hook(func(context.Context, blobtest.Op) error {
			if down.Load() {
				return errors.New("the zone is lost")
			}
			return nil
		})
		m := &Meter{}
		store := m.Watch(blobstore.New(faults, blobstore.Options{}))
		require.NoError(t, store.Create(t.Context(), "a", []byte("12"), []byte("345")))
		for _, err := range store.List(t.Context(), "", "") {
			require.NoError(t, err)
		}
		require.NoError(t, store.Delete(t.Context(), "a"))
		require.Equal(t, MeterCounts{Requests: blobstore.Requests{Create: 1, List: 1, Delete: 1}, CreatedBytes: 5}, m.Counts())

		readFor := func(d time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			_, _, err := store.ReadRange(ctx, "a", 0, 1)
			require.Error(t, err)
		}
		down.Store(true)
		readFor(time.Second)
		require.NoError(t, m.Failure())
		time.Sleep(failingAfter)
		readFor(time.Second)
		require.ErrorContains(t, m.Failure(), "the zone is lost")
		down.Store(false)
		readFor(time.Second)
		require.NoError(t, m.Failure(), "a missing object is an answer")
	})
}
