package cloudmodel_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

var body = [][]byte{[]byte("body")}

func TestLatencyHasItsPercentiles(t *testing.T) {
	const n = 200_000
	want := cloudmodel.S3().Create
	rnd := rand.New(rand.NewPCG(1, 2))
	times := make([]time.Duration, n)
	for i := range times {
		times[i] = want.Draw(rnd)
	}
	slices.Sort(times)
	require.InEpsilon(t, want.P50, times[n/2], 0.02)
	require.InEpsilon(t, want.P95, times[n*95/100], 0.03)
	require.InEpsilon(t, want.P99, times[n*99/100], 0.05)
	require.InEpsilon(t, want.P999, times[n*999/1000], 0.1)
}

func TestSameSeedSameTimes(t *testing.T) {
	run := func(seed uint64) (took time.Duration) {
		bubble.Test(t, func(t *testing.T) {
			store, start := blobtest.LikeS3(blobtest.NewMem(), seed), time.Now()
			for i := range 20 {
				require.NoError(t, store.Create(t.Context(), fmt.Sprint(i), body))
			}
			took = time.Since(start)
		})
		return took
	}
	first := run(1)
	require.Equal(t, first, run(1))
	require.NotEqual(t, first, run(2))
}

func TestTransferTakesTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := cloudmodel.New(blobtest.NewMem(), cloudmodel.Profile{BytesPerSecond: 1000}, 1)
		start := time.Now()
		require.NoError(t, store.Create(t.Context(), "k", [][]byte{make([]byte, 2000)}))
		_, _, err := store.ReadRange(t.Context(), "k", 0, 500)
		require.NoError(t, err)
		require.Equal(t, 2500*time.Millisecond, time.Since(start))
	})
}

func TestFaults(t *testing.T) {
	for name, c := range map[string]struct {
		profile cloudmodel.Profile
		status  int
		stored  bool
	}{
		"failed":     {cloudmodel.Profile{Failed: 1}, http.StatusInternalServerError, false},
		"throttled":  {cloudmodel.Profile{Throttled: 1}, http.StatusServiceUnavailable, false},
		"lost reply": {cloudmodel.Profile{LostReply: 1}, http.StatusInternalServerError, true},
		"reset":      {cloudmodel.Profile{Reset: 1}, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			mem := blobtest.NewMem()
			err := cloudmodel.New(mem, c.profile, 1).Create(t.Context(), "k", body)
			status, _, _ := blobstore.Told(err)
			require.Equal(t, c.status, status)
			require.Equal(t, c.status == 0, errors.Is(err, io.EOF))
			_, stored := mem.Object("k")
			require.Equal(t, c.stored, stored)
		})
	}
}

func TestAbandonedCreateIsStoredLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := blobtest.NewMem()
		store := cloudmodel.New(mem, cloudmodel.Profile{Hung: 1, HangFor: 30 * time.Second}, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, store.Create(ctx, "k", body), context.DeadlineExceeded)
		time.Sleep(28 * time.Second)
		require.Empty(t, mem.Keys(""))
		time.Sleep(2 * time.Second)
		require.Equal(t, []string{"k"}, mem.Keys(""))
		require.Equal(t, cloudmodel.Counts{Requests: 1, Hung: 1, Late: 1}, store.Counts())
	})
}

func TestRateLimits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := cloudmodel.New(blobtest.NewMem(), cloudmodel.Profile{WritesPerSecond: 2, NameWriteEvery: time.Second}, 1)
		var throttled *blobstore.ThrottledError
		require.NoError(t, store.Create(t.Context(), "a/1", body))
		require.NoError(t, store.Create(t.Context(), "a/2", body))
		require.ErrorAs(t, store.Create(t.Context(), "a/3", body), &throttled, "the prefix's rate")
		require.NoError(t, store.Create(t.Context(), "b/1", body))
		require.ErrorAs(t, store.Delete(t.Context(), "b/1"), &throttled, "the name's rate")
		time.Sleep(time.Second)
		require.NoError(t, store.Create(t.Context(), "a/3", body))
		require.NoError(t, store.Delete(t.Context(), "b/1"))
	})
}

func TestOneWriteAtATime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := cloudmodel.New(blobtest.NewMem(), cloudmodel.Profile{Hung: 1, HangFor: 30 * time.Second, OneWriteAtATime: true}, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, store.Create(ctx, "k", body), context.DeadlineExceeded)
		for _, err := range []error{store.Create(t.Context(), "k", body), store.Delete(t.Context(), "k")} {
			status, _, _ := blobstore.Told(err)
			require.Equal(t, http.StatusTooManyRequests, status, "the abandoned create is still running")
		}
		require.NoError(t, store.Create(t.Context(), "other", body))
		require.ErrorIs(t, store.Create(t.Context(), "k", body), fs.ErrExist)
		require.NoError(t, store.Delete(t.Context(), "k"))
		require.Equal(t, 2, store.Counts().Overlaps)
	})
}

func TestOnlyLosersOfRacesGetConflicts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := cloudmodel.New(blobtest.NewMem(), cloudmodel.Profile{Create: cloudmodel.S3().Create, Conflicts: 1}, 1)
		statuses := make([]int, 3)
		var racing sync.WaitGroup
		for i := range statuses {
			racing.Go(func() { statuses[i], _, _ = blobstore.Told(store.Create(t.Context(), "k", body)) })
		}
		racing.Wait()
		require.ElementsMatch(t, []int{0, http.StatusConflict, http.StatusConflict}, statuses)
		require.ErrorIs(t, store.Create(t.Context(), "k", body), fs.ErrExist)
	})
}

func TestShortPagesLoseNoKey(t *testing.T) {
	mem := blobtest.NewMem()
	for i := range 3000 {
		mem.Put(fmt.Sprint("k", i), nil)
	}
	store := cloudmodel.New(mem, cloudmodel.Profile{ShortPages: 1}, 1)
	var keys []string
	for key, err := range blobstore.New(store, blobstore.Options{}).List(t.Context(), "", "") {
		require.NoError(t, err)
		keys = append(keys, key)
	}
	require.Equal(t, mem.Keys(""), keys)
	require.Greater(t, store.Counts().Requests, 4)
}
