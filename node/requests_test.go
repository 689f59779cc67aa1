package node

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/segment/journal/bucketjournal"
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

// Ten creates a second cost $130 a month on S3.
func TestLogWarnsOfRequestCost(t *testing.T) {
	for _, c := range []struct {
		url              string
		budget, warnings int
	}{{"s3://b", 0, 1}, {"s3://b", 200, 0}, {"file:///b", 0, 0}} {
		bubble.Test(t, func(t *testing.T) {
			store := blobstore.New(blobtest.NewMem(), blobstore.Options{})
			var h requestHistory
			var log strings.Builder
			h.add(store.Requests())
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan struct{})
			go func() {
				defer close(done)
				h.warnOfCost(ctx, store, c.url, &Config{RequestBudget: c.budget, Logger: slog.New(slog.NewTextHandler(&log, nil))})
			}()
			for i := range 1900 {
				require.NoError(t, store.Create(t.Context(), fmt.Sprint(i), nil))
				time.Sleep(100 * time.Millisecond)
			}
			cancel()
			<-done
			require.Equal(t, c.warnings, strings.Count(log.String(), "level=WARN"), c)
			require.Equal(t, c.warnings, strings.Count(log.String(), "$130 a month at this rate: set request_budget"), c)
		})
	}
}

// Fifty creates a second cost $146 a month in a directory bucket.
func TestLogWarnsOfJournalBucketCost(t *testing.T) {
	for url, warnings := range map[string]int{"s3://a--use1-az4--x-s3": 1, "file:///a": 0} {
		bubble.Test(t, func(t *testing.T) {
			main := blobstore.New(blobtest.NewMem(), blobstore.Options{})
			meter := &bucketjournal.Meter{URL: url}
			member := meter.Watch(blobstore.New(blobtest.NewMem(), blobstore.Options{}))
			h := requestHistory{journals: []*bucketjournal.Meter{meter}}
			h.add(main.Requests())
			for i := range 3000 {
				require.NoError(t, member.Create(t.Context(), fmt.Sprint(i), nil))
			}
			var log strings.Builder
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			h.warnOfCost(ctx, main, "file:///b", &Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
			require.Equal(t, warnings, strings.Count(log.String(), "and the journal buckets cost $146 a month"), log.String())
		})
	}
}

func TestEarlierRequestsAreMinutesOld(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var h requestHistory
		h.add(blobstore.Requests{Create: 1})
		require.EqualValues(t, 1, h.earlier().GetRequests().GetCreate())
		time.Sleep(sampleEvery)
		h.add(blobstore.Requests{Create: 2})
		require.EqualValues(t, 1, h.earlier().GetRequests().GetCreate())
		time.Sleep(rateWindowMin)
		require.EqualValues(t, 2, h.earlier().GetRequests().GetCreate())
		require.Equal(t, time.Now().Add(-rateWindowMin).UnixMicro(), h.earlier().GetNowMicros())
	})
}
