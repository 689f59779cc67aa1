package segment

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// forgetful is a driver that keeps nothing.
type forgetful struct{ *blobtest.Mem }

func (forgetful) Create(context.Context, string, [][]byte) error { return nil }

// spreadLoad is an appender with a limit on its batches in flight, on the model of S3.
type spreadLoad struct {
	opts      Options
	link      cloudmodel.LinkShape
	budget    int           // dollars a month
	window    uint64        // default 12
	entries   int           // of 1 KiB, in each batch
	inFlight  int           // batches
	batches   int           // in all
	logs      int           // that take turns; default 1
	announces bool          // all that is to come
	every     time.Duration // between two batches
	burst     int           // the batches after which it pauses for a minute; 0: it never does
}

type spreadResult struct {
	took      time.Duration
	fragments float64
}

// run returns the sums of three seeds. Without spread, the writer takes the bucket for a local one.
func (l spreadLoad) run(t *testing.T, spread bool) (r spreadResult) {
	batch := makeBatch(1, 1, 1, 1, l.entries, 1<<10)
	for seed := range uint64(3) {
		bubble.Test(t, func(t *testing.T) {
			profile := cloudmodel.S3()
			profile.Hung = 0
			cloud := cloudmodel.New(forgetful{blobtest.NewMem()}, profile, seed)
			bucket := blobstore.New(cloudmodel.NewLink(cloud, l.link, seed), blobstore.Options{})
			var s Store = bucket
			if !spread {
				s = struct{ Store }{bucket}
			}
			chain := testChain
			chain.Window = cmp.Or(l.window, 12)
			l.opts.Budget = requestbudget.NewBudget(l.budget, &requestbudget.Prices{Create: 0.005})
			w, err := Create(t.Context(), s, chain, l.opts)
			require.NoError(t, err)
			for _, key := range []string{"a", "b"} { // they show the link's rate
				require.NoError(t, bucket.Create(t.Context(), key, make([]byte, fragment.FragmentBytes)))
			}
			inFlight := make(freed, l.inFlight)
			start := time.Now()
			for i := range l.batches {
				inFlight <- struct{}{}
				require.NoError(t, w.Reserve(t.Context(), fairqueue.Flow{}, batch.Len()))
				ready := batch.Len()
				if l.announces {
					ready *= l.batches - i
				}
				_, err := w.Append(single(fragment.LogID(1+i%max(l.logs, 1)), batch, ready, inFlight))
				require.NoError(t, err)
				time.Sleep(l.every)
				if l.burst > 0 && (i+1)%l.burst == 0 {
					time.Sleep(time.Minute)
				}
			}
			for range l.inFlight {
				inFlight <- struct{}{}
			}
			r.took += time.Since(start)
			r.fragments += float64(w.Durable())
			require.NoError(t, w.Close(t.Context()))
			require.Zero(t, w.burst.unacked)
			require.NoError(t, bucket.Close())
		})
	}
	return r
}

// compare returns the speed and the number of fragments with the spread, each divided by that without.
func (l spreadLoad) compare(t *testing.T) (speed, fragments float64) {
	whole := l.run(t, false)
	spread := l.run(t, true)
	return whole.took.Seconds() / spread.took.Seconds(), spread.fragments / whole.fragments
}

// copyTime is about what a client needs to submit 1 MB.
const copyTime = 500 * time.Microsecond

func TestBurstIsSpreadOverFreeUploads(t *testing.T) {
	for name, load := range map[string]spreadLoad{
		"8 MiB in flight":  {window: 8, entries: 1000, inFlight: 8, batches: 160, every: copyTime},
		"in small batches": {entries: 64, inFlight: 128, batches: 1600, every: copyTime / 16},
	} {
		t.Run(name, func(t *testing.T) {
			speed, fragments := load.compare(t)
			require.Greater(t, speed, 1.3)
			require.Less(t, fragments, 5.0)
		})
	}
}

// A single burst waits for its slowest create, so its gain in speed is a matter of chance.
func TestSingleBurstIsSpread(t *testing.T) {
	_, fragments := spreadLoad{entries: 1000, inFlight: 8, batches: 8, every: copyTime}.compare(t)
	require.Greater(t, fragments, 2.0)
}

func TestBurstIsExpectedToBeLikeTheLast(t *testing.T) {
	_, large := spreadLoad{entries: 1000, inFlight: 64, batches: 640, burst: 64, every: copyTime}.compare(t)
	require.Less(t, large, 1.3, "only the first begins with small fragments")
	_, small := spreadLoad{entries: 1000, inFlight: 8, batches: 80, burst: 8, every: copyTime}.compare(t)
	require.Greater(t, small, 2.0)
}

// Spreading any of these loads over all uploads would take at least three times the fragments.
func TestFragmentsStayLarge(t *testing.T) {
	for name, load := range map[string]spreadLoad{
		"an import":           {entries: 1000, inFlight: 90, batches: 400, every: copyTime},
		"an announced import": {entries: 1000, inFlight: 90, batches: 90, every: 10 * time.Millisecond, announces: true},
		"a wide window":       {window: 64, entries: 1000, inFlight: 90, batches: 400, every: copyTime},
		"a steady stream":     {entries: 800, inFlight: 100, batches: 300, every: 8 * time.Millisecond},
		"small slices":        {logs: 64, entries: 64, inFlight: 128, batches: 512, every: copyTime / 16},
		"a flush interval":    {opts: Options{FlushInterval: time.Second}, entries: 1000, inFlight: 8, batches: 48, every: copyTime},
		"a slow link":         {link: cloudmodel.LinkShape{Up: 8e6, Queue: time.Second}, entries: 1000, inFlight: 8, batches: 48, every: copyTime},
		"a request budget":    {budget: 50, entries: 1000, inFlight: 8, batches: 48, every: copyTime},
	} {
		t.Run(name, func(t *testing.T) {
			_, fragments := load.compare(t)
			require.Less(t, fragments, 1.7)
		})
	}
}
