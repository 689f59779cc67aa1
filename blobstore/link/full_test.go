package link

import (
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

// chainLoad uploads as a chain does: in whole batches, and each upload holds its bytes until all before it have ended.
type chainLoad struct {
	link       float64       // the bytes a second that all uploads share
	connection float64       // the most bytes a second of one upload
	store      time.Duration // the median of the store's own time
	batch      int64
	uneven     bool // uploads have from a half to twice the suitable size, as the reads of a replay do
}

// storeTime has about the spread of S3: one request in twenty takes over 2.3 times the median.
func (c chainLoad) storeTime(rnd *rand.Rand) time.Duration {
	z := rnd.NormFloat64()
	return time.Duration(float64(c.store) * math.Exp(max(z/2, z/4)))
}

// run keeps a chain's default window full for a time. It calls observe before each upload.
func (c chainLoad) run(t *testing.T, l *Limit, seed uint64, d time.Duration, observe func(elapsed time.Duration)) {
	type upload struct {
		bytes int64
		ended chan struct{}
	}
	var (
		uploads []upload
		held    int64
		freeAt  time.Time
		wg      sync.WaitGroup
	)
	rnd := rand.New(rand.NewPCG(seed, 0))
	for began := time.Now(); time.Since(began) < d; {
		suitable := min(l.PieceBytes(), 8*mib)
		if c.uneven {
			suitable = suitable/2 + rnd.Int64N(suitable*3/2)
		}
		batches := (suitable + c.batch - 1) / c.batch
		u := upload{bytes: batches * c.batch, ended: make(chan struct{})}
		if len(uploads) == recentMax || held > 0 && held+u.bytes > l.Bytes() {
			<-uploads[0].ended
			held -= uploads[0].bytes
			uploads = uploads[1:]
			continue
		}
		observe(time.Since(began))
		transfer, err := l.Begin(t.Context(), Request{Bytes: u.bytes})
		require.NoError(t, err)
		uploads = append(uploads, u)
		held += u.bytes

		at := func(rate float64) time.Duration { return time.Duration(float64(u.bytes) / rate * float64(time.Second)) }
		carried := max(time.Until(freeAt), 0) + at(c.link)
		freeAt = time.Now().Add(carried)
		took := max(carried, at(c.connection)) + c.storeTime(rnd)
		wg.Go(func() {
			time.Sleep(took)
			transfer.End(u.bytes)
			close(u.ended)
		})
	}
	wg.Wait()
}

// countFull runs a load behind a limit, with many seeds. It counts the uploads after a time, and those that began while
// the link counted as full.
func (c chainLoad) countFull(t *testing.T, capacity float64, after time.Duration) (full, all int) {
	for seed := range uint64(20) {
		bubble.Test(t, func(t *testing.T) {
			up := newLink().Up
			change(up, func(e *estimate) { e.foundBottleneck(time.Now(), capacity) })
			c.run(t, up, seed, 30*time.Second, func(elapsed time.Duration) {
				if elapsed < after {
					return
				}
				all++
				if up.State().Full {
					full++
				}
			})
		})
	}
	require.Positive(t, all)
	return full, all
}

func TestFullLinkIsReportedWithoutGaps(t *testing.T) {
	for name, c := range map[string]chainLoad{
		"two batches fit":   {link: 5e6, batch: 960 << 10},
		"three batches fit": {link: 20e6, batch: 960 << 10},
		"small batches":     {link: 20e6, batch: 64 << 10},
		"uneven sizes":      {link: 20e6, batch: 64 << 10, uneven: true},
	} {
		t.Run(name, func(t *testing.T) {
			c.connection = 80e6
			c.store = 40 * ms
			full, all := c.countFull(t, c.link, 10*time.Second)
			require.Equal(t, all, full)
		})
	}
}

// A few slow connections get a limit without a trial. It then grows, and the transfers with it.
func TestSlowConnectionsBehindALimitAreNoFullLink(t *testing.T) {
	for _, connection := range []float64{1e6, 3e6} {
		c := chainLoad{link: math.Inf(1), connection: connection, store: 40 * ms, batch: 64 << 10, uneven: true}
		full, _ := c.countFull(t, 4.4e6, 0)
		require.Zero(t, full, "%v bytes a second", connection)
	}
}

// Each case has a limit of 8 MiB, and 1 MiB takes 100 ms alone.
func TestSaturatedRound(t *testing.T) {
	for name, c := range map[string]struct {
		size, used int64
		latency    time.Duration
		storeTime  time.Duration
		full, want bool
	}{
		"a short queue":                       {size: mib, used: 8 * mib, latency: 130 * ms, want: true},
		"no queue":                            {size: mib, used: 8 * mib, latency: 120 * ms},
		"no queue on a link that is full":     {size: mib, used: 8 * mib, latency: 120 * ms, full: true, want: true},
		"the spread of a slow store":          {size: mib, used: 8 * mib, latency: 150 * ms, storeTime: 80 * ms},
		"a queue before a slow store":         {size: mib, used: 8 * mib, latency: 170 * ms, storeTime: 80 * ms, want: true},
		"most of the limit":                   {size: mib / 4, used: 7 * mib, latency: 130 * ms, want: true},
		"half of it":                          {size: mib, used: 4 * mib, latency: 200 * ms, full: true},
		"no other transfer fits":              {size: 3 * mib, used: 6 * mib, latency: 400 * ms, want: true},
		"their size explains their latencies": {size: 2 * mib, used: 8 * mib, latency: 240 * ms},
	} {
		r := probed()
		r.size = c.size
		r.storeTime = c.storeTime
		if c.full {
			r.fullAt = r.now
		}
		require.Equal(t, c.want, r.saturated(r.now, c.used, c.latency), name)
	}

	r := justLimited()
	r.size = mib
	require.False(t, r.saturated(r.now, 8*mib, time.Second), "only a probe can tell a queue from a slow store")
}

func TestProbeKeepsTheSizeOfItsQuickerTransfer(t *testing.T) {
	for second, want := range map[time.Duration]int64{150 * ms: 2 * mib, 400 * ms: mib} {
		r := justLimited()
		r.runRound(8, 400*ms)
		r.transfer(1, mib, 200*ms)
		r.transfer(1, 2*mib, second)
		require.Equal(t, min(200*ms, second), r.unloaded)
		require.Equal(t, want, r.timedSize)
	}
}
