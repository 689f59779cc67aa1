package node_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// Close cannot end the context of an embedded call, as it ends those of a server's calls.
func TestCloseEndsCallsThatWaitForTheStore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, _ := newWorld(t)
		w.Config.CloseTimeout = 3 * time.Second
		w.Config.Log.CacheBytes = -1
		p := start(t, w)
		wr, err := create(t, p, "a").Writer(t.Context())
		require.NoError(t, err)
		_, err = wr.Append(t.Context(), []byte("1"))
		require.NoError(t, err)
		require.NoError(t, wr.Close())
		stop(t, p)

		p = start(t, w)
		log := create(t, p, "a")
		_, err = log.Tail(t.Context()) // it loads the log
		require.NoError(t, err)
		outage := p.Faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: "index/", Hang: true})
		var calls sync.WaitGroup
		calls.Go(func() {
			_, err := log.Info(t.Context())
			assert.ErrorIs(t, err, wpd.ErrUnavailable)
		})
		require.NoError(t, outage.Wait(t.Context(), 1))
		synctest.Wait()
		began := time.Now()
		require.ErrorIs(t, p.Stop(), context.DeadlineExceeded)
		require.LessOrEqual(t, time.Since(began), w.Config.CloseTimeout)
		calls.Wait()
	})
}
