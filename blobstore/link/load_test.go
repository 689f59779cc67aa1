package link

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

// wire carries one transfer after the other, and the store then takes its own time for each.
type wire struct {
	rate  float64 // bytes a second
	store time.Duration

	mu     sync.Mutex
	freeAt time.Time
}

func (w *wire) carry(bytes int64) {
	w.mu.Lock()
	busy := max(time.Until(w.freeAt), 0) + time.Duration(float64(bytes)/w.rate*float64(time.Second))
	w.freeAt = time.Now().Add(busy)
	w.mu.Unlock()
	time.Sleep(busy + w.store)
}

// load keeps 16 transfers of up to 1 MiB going for a time. It returns their rate, and their median time on the wire.
func (w *wire) load(t *testing.T, l *Limit, d time.Duration) (rate float64, latency time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	var (
		wg        sync.WaitGroup
		mu        sync.Mutex
		delivered int64
		latencies []time.Duration
	)
	began := time.Now()
	for range 16 {
		wg.Go(func() {
			for ctx.Err() == nil {
				bytes := min(l.PieceBytes(), mib)
				transfer, err := l.Begin(ctx, Request{Bytes: bytes})
				if err != nil {
					return
				}
				sent := time.Now()
				w.carry(bytes)
				transfer.End(bytes)
				mu.Lock()
				delivered += bytes
				latencies = append(latencies, time.Since(sent))
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return rateOf(delivered, time.Since(began)), medianOf(latencies)
}

func TestBottleneckKeepsItsRateWithAShortQueue(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		up := newLink().Up
		w := &wire{rate: 10 * mib, store: 30 * ms}
		_, unlimited := w.load(t, up, 5*time.Second)
		require.Greater(t, unlimited, time.Second)

		for _, w.rate = range []float64{10 * mib, 2 * mib} {
			w.load(t, up, 40*time.Second)
			rate, latency := w.load(t, up, 10*time.Second)
			require.Greater(t, rate, 0.8*w.rate, "a probe may drain the link once")
			require.Less(t, latency, 300*ms)
			require.InEpsilon(t, w.rate, up.State().FullRate(), 0.5) // it is that of a few transfers
		}
		require.Greater(t, testutil.ToFloat64(up.metrics.FullSeconds), 30.0)

		limit := up.Bytes()
		time.Sleep(time.Hour)
		require.Zero(t, up.State().FullRate())
		begin(t, up, 1).End(1)
		require.Equal(t, limit, up.Bytes(), "the limit outlasts a pause")

		w.rate = 100 << 30
		w.load(t, up, 2*time.Second)
		require.EqualValues(t, limitMax, up.Bytes())
	})
}

func TestDistantStoreGetsNoLimit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := newLink()
		w := &wire{rate: 1 << 30, store: time.Second}
		rate, _ := w.load(t, l.Down, 2*time.Minute)
		l.Down.mu.Lock()
		defer l.Down.mu.Unlock()
		require.Greater(t, l.Down.estimate.detector.pause, trialPauseMin, "several trials have run")
		require.Greater(t, rate, 0.95*16*mib)
		require.EqualValues(t, limitMax, l.Down.Bytes())
		require.EqualValues(t, limitMax, l.Up.Bytes())
	})
}
