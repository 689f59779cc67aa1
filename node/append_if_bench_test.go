package node_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/wpd-io/wpd"
)

// firstEntryWays are the ways to store the first entry of a new log.
var firstEntryWays = map[string]func(ctx context.Context, c *wpd.Client, name string) error{
	"AppendIf": func(ctx context.Context, c *wpd.Client, name string) error {
		return errOf(c.AppendIf(ctx, name, events(name, 1, "opened")))
	},
	"Writer": func(ctx context.Context, c *wpd.Client, name string) error {
		log, err := c.CreateOrOpen(ctx, name, wpd.LogConfig{})
		if err != nil {
			return err
		}
		w, err := log.Writer(ctx)
		if err != nil {
			return err
		}
		return errOf(w.Append(ctx, []byte("opened"), wpd.IfTail(1))) // the Writer is closed with its client
	},
}

// BenchmarkFirstEntry measures a new log's first entry at a stateless node, on the model of S3 and fake time.
func BenchmarkFirstEntry(b *testing.B) {
	for _, callers := range []int{1, 16} {
		for _, way := range []string{"AppendIf", "Writer"} {
			b.Run(fmt.Sprintf("%s/callers=%d", way, callers), func(b *testing.B) {
				var times []time.Duration
				var seed uint64
				for b.Loop() {
					onFakeTime(b, func(tb testing.TB) { times = append(times, timeFirstEntries(tb.(*testing.T), way, callers, seed)...) })
					seed++
				}
				slices.Sort(times)
				b.ReportMetric(times[len(times)/2].Seconds()*1000, "p50-ms")
				b.ReportMetric(times[len(times)*9/10].Seconds()*1000, "p90-ms")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

// timeFirstEntries has the callers begin 400 logs between them, each one log after the other.
func timeFirstEntries(t *testing.T, way string, callers int, seed uint64) []time.Duration {
	bucket := newStatelessBucket(t)
	bucket.starts = seed
	in := bucket.start()
	defer in.kill()
	times := make([]time.Duration, 400)
	var wg sync.WaitGroup
	for caller := range callers {
		wg.Go(func() {
			for i := caller; i < len(times); i += callers {
				began := time.Now()
				assert.NoError(t, firstEntryWays[way](t.Context(), in.Client(), fmt.Sprint("stream-", i)))
				times[i] = time.Since(began)
			}
		})
	}
	wg.Wait()
	return times
}
