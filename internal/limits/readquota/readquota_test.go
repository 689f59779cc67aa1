package readquota

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// exhausted returns a quota, and the claims that hold all of it.
func exhausted(t *testing.T) (*Quota, []Core) {
	q := New()
	holders := make([]Core, Cores())
	for i := range holders {
		holders[i] = q.Core()
		require.NoError(t, holders[i].Take(t.Context()))
	}
	return q, holders
}

func TestSearchesGetCoresInTheOrderOfArrival(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		q, holders := exhausted(t)
		require.NoError(t, holders[0].Take(t.Context()), "a holder needs no second core")
		served := make(chan int)
		for i := range 3 {
			go func() {
				core := q.Core()
				if core.Take(t.Context()) == nil {
					served <- i
					core.Release()
				}
			}()
			synctest.Wait()
		}
		require.EqualValues(t, 3, Waiting())

		holders[0].Release()
		holders[0].Release()
		synctest.Wait()
		require.EqualValues(t, 2, Waiting(), "a second release frees nothing")
		require.Equal(t, []int{0, 1, 2}, []int{<-served, <-served, <-served})
		require.Zero(t, Waiting())
	})
}

func TestAWaitEndsWithItsContext(t *testing.T) {
	q, _ := exhausted(t)
	gone := errors.New("the client has gone")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(gone)

	core := q.Core()
	require.Equal(t, gone, core.Take(ctx))
	core.Release()
	require.Equal(t, gone, core.Take(ctx), "it had nothing to release")
	require.Zero(t, Waiting())

	unlimited := (*Quota)(nil).Core()
	require.NoError(t, unlimited.Take(ctx))
}

// The holder of the turn may be waiting for a core.
func TestNoCoreIsHeldDuringTheWaitForATurn(t *testing.T) {
	var b fragment.SparseBuilder
	b.Reset(1)
	b.Add(1, 1, fragment.Entry{Data: make([]byte, fragment.EntryBytesMax)})
	large := b.Finish(1, 2, fragment.BatchMeta{Codec: fragment.CodecS2})
	bubble.Test(t, func(t *testing.T) {
		q, holders := exhausted(t)
		var first, second memlimit.LargeBatchTurn
		require.NoError(t, first.Take(t.Context()))
		taken := make(chan error)
		go func() { taken <- holders[0].TakeFor(t.Context(), &second, large) }()
		synctest.Wait()

		ended, cancel := context.WithCancel(t.Context())
		cancel()
		core := q.Core()
		require.NoError(t, core.Take(ended), "a core is free")
		core.Release()

		first.Release()
		require.NoError(t, <-taken)
		require.Error(t, core.Take(ended), "the search has its core again")
		second.Release()
	})
}
