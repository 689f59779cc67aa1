package wal_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
)

// TestLookupWithoutStore: a log is found by its name also while the store is away, and
// however many indexes tell what is in it.
func TestLookupWithoutStore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := start(t, wal.Config{CacheBytes: -1, CutFragments: 1})
		log, err := p.Client().Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)
		w, err := log.Writer(t.Context())
		require.NoError(t, err)
		for range 5 {
			_, err := w.Append(t.Context(), []byte("x"))
			require.NoError(t, err)
			synctest.Wait()
		}
		gone := p.Faults.Add(blobtest.Fault{Kind: blobtest.Read, Before: errors.New("no such bucket")})
		again, err := p.Client().Log(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, log.ID(), again.ID())
		require.Zero(t, gone.Hits())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = again.Info(ctx)
		require.ErrorIs(t, err, wpd.ErrUnavailable)
		require.Positive(t, gone.Hits(), "how much there is, only the indexes tell")
		gone.Remove()
		require.NoError(t, w.Close())
	})
}

// TestListTogether: the indexes that a listing needs are not asked for one after the
// other.
func TestListTogether(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := start(t, wal.Config{CacheBytes: -1, CutFragments: 1})
		const logs = 32
		for i := range logs {
			log, err := p.Client().Create(t.Context(), fmt.Sprint(i+100), wpd.LogConfig{Dedicated: true})
			require.NoError(t, err)
			w, err := log.Writer(t.Context())
			require.NoError(t, err)
			synctest.Wait() // while an earlier cut is under way, the entry's fragment would stay uncut
			_, err = w.Append(t.Context(), []byte("x"))
			require.NoError(t, err)
			require.NoError(t, w.Close())
		}
		synctest.Wait()
		late := p.Faults.Add(blobtest.Fault{Kind: blobtest.Read, Delay: 100 * time.Millisecond})
		begun, n := time.Now(), 0
		for info, err := range p.Client().Logs(t.Context(), "") {
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(n+100), info.Name)
			require.Positive(t, info.Bytes)
			n++
		}
		require.Equal(t, logs, n)
		require.GreaterOrEqual(t, late.Hits(), logs)
		require.Less(t, time.Since(begun), time.Duration(late.Hits())*100*time.Millisecond/8)
	})
}
