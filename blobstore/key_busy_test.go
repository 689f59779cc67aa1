package blobstore_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const limitMetric = "wpd_blobstore_in_flight_limit_requests"

// quietR2 is the model of R2 without its random faults, so that every 429 is for a key.
func quietR2() cloudmodel.Profile {
	p := cloudmodel.R2()
	p.Failed, p.Throttled, p.Reset, p.LostReply, p.Hung = 0, 0, 0, 0, 0
	return p
}

// errTooMany returns the error of a store that answers 429.
func errTooMany(t *testing.T) error {
	store := cloudmodel.New(blobtest.NewMem(), cloudmodel.Profile{NameWriteEvery: time.Hour}, 1)
	require.NoError(t, store.Create(t.Context(), "k", nil))
	return store.Create(t.Context(), "k", nil)
}

func TestRefusedHedgesAreNotThrottling(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		reg := prometheus.NewRegistry()
		store := cloudmodel.New(blobtest.NewMem(), quietR2(), 1)
		b := blobstore.New(store, blobstore.Options{Registerer: reg})
		stop := load(t, b, "k", 8)
		time.Sleep(20 * time.Second)
		t.Logf("%d creates, %+v", stop(), store.Counts())
		require.Greater(t, store.Counts().Overlaps, 50)
		require.Zero(t, metric(t, reg, "wpd_blobstore_limit_waits_total"))
		require.Zero(t, resultCount(t, reg, "throttled"), "an alert counts these")
		require.Positive(t, resultCount(t, reg, "key_busy"))
	})
}

// resultCount returns how many requests have had a result.
func resultCount(t *testing.T, reg *prometheus.Registry, result string) (sum float64) {
	families, err := reg.Gather()
	require.NoError(t, err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "wpd_blobstore_requests_total" && m.GetLabel()[1].GetValue() == result {
				sum += m.GetCounter().GetValue()
			}
		}
	}
	return sum
}

// TestRefusedHedgeLeavesTheUploadRunning: an upload that takes longer than a second counts as stuck, and gets hedges.
func TestRefusedHedgeLeavesTheUploadRunning(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		store := cloudmodel.New(blobtest.NewMem(), cloudmodel.Profile{BytesPerSecond: 1000, OneWriteAtATime: true}, 1)
		start := time.Now()
		require.NoError(t, blobstore.New(store, blobstore.Options{}).Create(t.Context(), "k", make([]byte, 3500)))
		require.Equal(t, 3500*time.Millisecond, time.Since(start))
		require.Equal(t, 3, store.Counts().Overlaps)
	})
}

// cutOnce breaks the connection of the first create after 100 ms. The store goes on with that create.
type cutOnce struct {
	blobstore.Raw
	once sync.Once
}

func (c *cutOnce) Create(ctx context.Context, key string, parts [][]byte) error {
	cancel := func() {}
	c.once.Do(func() { ctx, cancel = context.WithTimeout(ctx, 100*time.Millisecond) })
	defer cancel()
	return c.Raw.Create(ctx, key, parts)
}

func TestRefusedRetriesAreNotThrottling(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const takes = 5 * time.Second
		profile := cloudmodel.Profile{
			Create: cloudmodel.Latency{P50: takes, P95: takes, P99: takes, P999: takes}, OneWriteAtATime: true, NameWriteEvery: time.Second,
		}
		reg := prometheus.NewRegistry()
		store := cloudmodel.New(blobtest.NewMem(), profile, 1)
		b := blobstore.New(&cutOnce{Raw: store}, blobstore.Options{Registerer: reg, HedgePercent: -1})
		start := time.Now()
		var creating sync.WaitGroup
		var err error
		creating.Go(func() { err = b.Create(t.Context(), "k", []byte("x")) })
		time.Sleep(takes - time.Second)
		overlaps, limit := store.Counts().Overlaps, metric(t, reg, limitMetric)
		creating.Wait()
		require.NoError(t, err)
		require.Greater(t, overlaps, 2)
		require.Zero(t, limit)
		require.Equal(t, 1, store.Counts().Late, "after %v", time.Since(start))
	})
}

// TestThrottlingBesideBusyKeys: only a 429 after a write that the store has not refused is put down to the key.
func TestThrottlingBesideBusyKeys(t *testing.T) {
	tooMany := errTooMany(t)
	for name, c := range map[string]struct {
		faults  []blobtest.Fault // of the writes, in turn
		limited bool
	}{
		"429 for the first":      {[]blobtest.Fault{{Before: tooMany}}, true},
		"429 for it and a hedge": {[]blobtest.Fault{{Delay: 1500 * time.Millisecond, Before: tooMany}, {Before: tooMany}}, true},
		"503 for a hedge":        {[]blobtest.Fault{{Hang: true}, {Before: errSlowDown}}, true},
		"503 after a lost reply": {[]blobtest.Fault{{Before: errReply}, {Before: errSlowDown}}, true},
		"429 for a hedge":        {[]blobtest.Fault{{Hang: true}, {Before: tooMany}}, false},
		"429 after a lost reply": {[]blobtest.Fault{{Before: errReply}, {Before: tooMany}}, false},
	} {
		for _, kind := range []blobtest.Kind{blobtest.Create, blobtest.Delete} {
			if hedged := c.faults[0].Hang || c.faults[0].Delay > 0; hedged && kind == blobtest.Delete {
				continue
			}
			t.Run(fmt.Sprint(name, ", ", kind), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					reg := prometheus.NewRegistry()
					w := newWorld(blobstore.Options{Registerer: reg})
					var rules []*blobtest.Rule
					for _, f := range c.faults {
						f.Kind, f.Count = kind, 1
						rules = append(rules, w.faults.Add(f))
					}
					// No write succeeds, because that would lift the limit again.
					w.faults.Add(blobtest.Fault{Kind: kind, Hang: true})
					ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
					defer cancel()
					if kind == blobtest.Create {
						require.ErrorIs(t, w.Create(ctx, "k", []byte("x")), context.DeadlineExceeded)
					} else {
						require.ErrorIs(t, w.Delete(ctx, "k"), context.DeadlineExceeded)
					}
					for _, r := range rules {
						wantHits(t, r, 1)
					}
					require.Equal(t, c.limited, metric(t, reg, limitMetric, "writes") > 0)
				})
			})
		}
	}
}
