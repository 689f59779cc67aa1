package clienttest

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/doctor"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestChoicesMatchANode compares the forecast with a node on the model of S3, on fake time.
func TestChoicesMatchANode(t *testing.T) {
	var choices []requestbudget.Choice
	prices, _ := requestbudget.PricesOrS3("")
	bubble.Test(t, func(t *testing.T) { // as wpd doctor measures
		bucket := blobstore.New(blobtest.LikeS3(blobtest.NewMem(), 1), blobstore.Options{HedgePercent: -1})
		defer bucket.Close()
		put, err := doctor.NewRawLimit(bucket, "scratch/", 1).Run(t.Context(), doctor.RawRun{ObjectBytes: 1344, Concurrency: 8, Objects: 4000, For: 3 * time.Second})
		require.NoError(t, err)
		choices = requestbudget.Choices("s3://wpd", put.Creates, prices)
	})
	require.Len(t, choices, 3)
	for _, c := range choices {
		t.Run(c.Setting, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				acks, creates := trickle(t, c.Budget)
				p50, p99 := acks[len(acks)/2], acks[len(acks)*99/100]
				dollars := prices.Requests(creates, 2*creates, 0, 0) * requestbudget.HoursPerMonth * 3600
				t.Logf("forecast: p50 %.0f ms, p99 %.0f ms, %.1f fragments/s, $%.0f; node: %v, %v, %.1f creates/s, $%.0f",
					c.P50/1000, c.P99/1000, c.CreatesPerSecond, *c.Dollars, p50, p99, creates, dollars)
				require.InEpsilon(t, p50.Microseconds(), c.P50, 0.2)
				require.InEpsilon(t, p99.Microseconds(), c.P99, 0.5)
				require.InEpsilon(t, dollars, *c.Dollars, 0.2)
			})
		})
	}
}

// trickle appends 500 small entries a second to a node. It returns their sorted latencies, and the creates per second.
func trickle(t *testing.T, budget int) (acks []time.Duration, creates float64) {
	const (
		every  = 2 * time.Millisecond
		warmUp = 5 * time.Second // the budget's savings are spent by then
		length = 20 * time.Second
	)
	store := blobtest.NewFaults(blobtest.LikeS3(blobtest.NewMem(), 2))
	bucket := blobstore.New(store, blobstore.Options{})
	defer bucket.Close()
	n, err := node.Open(t.Context(), node.Config{Store: bucket, RequestBudget: budget, Jobs: jobs.Held()})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	log, err := n.Client().Create(t.Context(), "trickle", wpd.LogConfig{})
	require.NoError(t, err)
	w, err := log.Writer(t.Context())
	require.NoError(t, err)

	var waiting sync.WaitGroup
	run := func(ctx context.Context, d time.Duration) []time.Duration {
		took := make([]time.Duration, d/every)
		for i := range took {
			start := time.Now()
			ack := w.AppendAsync(ctx, wpd.Entry{Data: []byte("entry")})
			waiting.Go(func() {
				_, err := ack.Wait(ctx)
				assert.NoError(t, err)
				took[i] = time.Since(start)
			})
			time.Sleep(every)
		}
		return took
	}
	run(t.Context(), warmUp)
	before := store.Count(blobtest.Create)
	acks = run(t.Context(), length)
	creates = float64(store.Count(blobtest.Create)-before) / length.Seconds()
	waiting.Wait()
	require.NoError(t, w.Close())
	slices.Sort(acks)
	return acks, creates
}
