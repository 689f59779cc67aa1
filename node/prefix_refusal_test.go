//go:build !wpd_no_http

package node_test

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// requireRefused checks that a new follower of "p/" is told to try again, over HTTP and over gRPC.
func (r *costRig) requireRefused(why string) {
	r.Helper()
	response, err := r.getEntries("follow&prefix=p/")
	require.NoError(r, err)
	defer response.Body.Close()
	require.Equal(r, http.StatusServiceUnavailable, response.StatusCode)
	require.NotEmpty(r, response.Header.Get("Retry-After"))
	text, err := io.ReadAll(response.Body)
	require.NoError(r, err)
	require.Contains(r, string(text), why)

	_, err = r.dial().ReadPrefix(r.Context(), "p/", wpd.PrefixOptions{Follow: true})
	require.ErrorAs(r, err, new(*wpd.BusyError))
	require.ErrorContains(r, err, why)
}

// limitMemory gives the process a limit, of which the result says how much is free.
func limitMemory(t *testing.T) *atomic.Int64 {
	const inUseMax = 348 << 20
	var free atomic.Int64
	memlimit.Set(&memlimit.Limit{Total: 512 << 20, InUseMax: inUseMax, InUse: func() int64 { return inUseMax - free.Load() }})
	t.Cleanup(func() { memlimit.Set(nil) })
	return &free
}

// The memory in use does not change, as between two garbage collections.
func TestOneReaderOfAPrefixTooManyIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newCostRig(t, nil)
		r.fill(10, namesUnder("p/"), 20, 10_000)
		r.compact()
		r.serveHTTP()
		limitMemory(t).Store(4 << 20)
		defer r.idleFollowers(100)() // they count for nothing

		ctx, cancel := context.WithCancel(t.Context())
		var slow errgroup.Group
		readers := 0
		for ; ; readers++ {
			require.Less(t, readers, 20)
			reader, err := r.node().Client().ReadPrefix(ctx, "p/", wpd.PrefixOptions{})
			if err != nil {
				require.ErrorAs(t, err, new(*wpd.BusyError))
				break
			}
			_, err = reader.Next(ctx)
			require.NoError(t, err)
			slow.Go(func() error { return readUntilEnded(ctx, reader, 4*time.Second) })
		}
		require.Greater(t, readers, 5)
		r.requireRefused("no memory for a new reader of a prefix")

		cancel()
		require.NoError(t, slow.Wait())
		require.Equal(t, 200, r.readInCalls(r.dial(), 0, atFullSpeed))
	})
}

func TestReaderOfAPrefixWithTooManyLogsIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newCostRig(t, nil)
		r.fill(1000, namesUnder("p/"), 1, 10)
		free := limitMemory(t)
		free.Store(1 << 20)
		reader, err := r.node().Client().ReadPrefix(t.Context(), "p/", wpd.PrefixOptions{})
		require.NoError(t, err)
		defer reader.Close()
		free.Store(50 << 10)
		_, err = reader.Next(t.Context())
		require.ErrorAs(t, err, new(*wpd.BusyError))
		require.ErrorContains(t, err, "with 1000 logs")
		free.Store(1 << 20)
		page, err := reader.Next(t.Context())
		require.NoError(t, err)
		require.Equal(t, "p/0", page.Entries[0].Log)
	})
}

// Slow readers of large slices fill the budget.
func TestReadersOfAPrefixWaitForMemoryInTurn(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		const prefetch, budget = 1 << 20, 17 << 20
		r := newCostRig(t, func(c *node.Config) { c.Log.PrefetchNodeBytes = prefetch })
		r.fill(1, namesUnder("p/"), 60, 60_000)
		r.compact()
		r.serveHTTP()
		tail := r.writers(1, namesUnder("tail/"))
		defer r.closeWriters(tail)
		follower, err := r.node().Client().ReadPrefix(t.Context(), "tail/", wpd.PrefixOptions{Follow: true})
		require.NoError(t, err)
		defer follower.Close()
		_, err = follower.Next(t.Context())
		require.NoError(t, err)

		var slow errgroup.Group
		for range 8 {
			reader, err := r.node().Client().ReadPrefix(t.Context(), "p/", wpd.PrefixOptions{})
			require.NoError(t, err)
			slow.Go(func() error { return readUntilEnded(t.Context(), reader, 4*time.Second) })
		}
		time.Sleep(11 * time.Second)
		require.LessOrEqual(t, r.node().Logs().Prefetched(), int64(budget))
		r.requireRefused("others have been waiting")

		r.appendRounds(tail, 1, 500_000)
		began := time.Now()
		page, err := follower.Next(t.Context())
		require.NoError(t, err)
		require.Len(t, page.Entries, 1)
		require.Zero(t, time.Since(began), "a follower at the tail does not wait behind them")

		require.NoError(t, slow.Wait(), "all get their turn")
		require.Equal(t, 60, r.readInCalls(r.dial(), 0, atFullSpeed))
		require.Zero(t, r.node().Logs().Prefetched())
	})
}
