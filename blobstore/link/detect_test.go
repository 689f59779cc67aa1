package link

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

// queueing is a transfer of a load that deserves a trial: 16 at a time, at 16 MiB/s.
var queueing = observation{size: mib, load: 16 * mib, latency: time.Second, moving: time.Second}

// detectorRig feeds a detector with the transfers of a steady load.
type detectorRig struct {
	detector
	now      time.Time
	capacity float64 // as the last transfer returned it
}

func newDetectorRig() *detectorRig { return &detectorRig{now: time.Now()} }

// load runs until a trial begins or a bottleneck is found, at most for a time. It returns how long it has run.
func (r *detectorRig) load(o observation, most time.Duration) time.Duration {
	began := r.now
	for r.trial == nil && r.capacity == 0 && r.now.Sub(began) < most {
		r.now = r.now.Add(o.latency / time.Duration(o.load/o.size))
		r.capacity = r.observe(r.now, sample{began: r.now}, o)
	}
	return r.now.Sub(began)
}

// try runs transfers of a latency until the trial is decided, and returns how many that took.
func (r *detectorRig) try(t *testing.T, latency time.Duration) (transfers int) {
	t.Helper()
	require.NotNil(t, r.trial)
	for r.trial != nil && r.capacity == 0 {
		r.endInTrial(r.trial.before.size, latency)
		transfers++
		require.Less(t, transfers, 100)
	}
	return transfers
}

func (r *detectorRig) endInTrial(size int64, latency time.Duration) {
	r.capacity = r.observe(r.now, sample{trial: r.trial}, observation{size: size, latency: latency})
}

func TestLoadsThatGetNoTrial(t *testing.T) {
	for name, o := range map[string]observation{
		"quick":         {size: mib, load: 64 * mib, latency: 200 * ms},
		"light":         {size: mib, load: 3 * mib, latency: 10 * time.Second},
		"not divisible": {size: 8 * mib, load: 16 * mib, latency: time.Second},
	} {
		r := newDetectorRig()
		r.load(o, time.Minute)
		require.Nil(t, r.trial, name)
		require.Zero(t, r.capacity, name)
	}
}

func TestFirstTrialWaitsForEightLatenciesOrFifteenSeconds(t *testing.T) {
	for latency, want := range map[time.Duration]time.Duration{time.Second: 8 * time.Second, 2400 * ms: 15 * time.Second} {
		o := queueing
		o.latency = latency
		require.InDelta(t, want, newDetectorRig().load(o, time.Minute), float64(latency/4))
	}
}

func TestTwoTrialsInARowFindABottleneck(t *testing.T) {
	r := newDetectorRig()
	r.load(queueing, time.Minute)
	require.Equal(t, 5, r.try(t, 500*ms), "one more than fit into a quarter of the load")
	require.Zero(t, r.capacity)

	require.Less(t, r.load(queueing, time.Minute), 2*time.Second, "it only waits until the queue is back")
	r.try(t, 501*ms)
	r.load(queueing, time.Minute)
	r.try(t, 500*ms)
	require.Zero(t, r.capacity, "a trial between the two has found no queue")

	r.load(queueing, time.Minute)
	r.try(t, 500*ms)
	require.EqualValues(t, 16*mib, r.capacity)
}

func TestTrialsOfASlowStoreBecomeRare(t *testing.T) {
	r := newDetectorRig()
	for _, seconds := range []float64{8, 15, 30, 60, 120, 120} {
		require.InDelta(t, seconds, r.load(queueing, time.Hour).Seconds(), 0.25)
		require.Equal(t, 1, r.try(t, queueing.latency))
	}
	require.Zero(t, r.capacity)
}

func TestTrialThatEndsAtTheStoresTailStartsNoPause(t *testing.T) {
	endings := map[string]func(*detectorRig){
		"a slow transfer": func(r *detectorRig) { r.endInTrial(mib, time.Second) },
		"the deadline":    func(r *detectorRig) { r.endTrial(r.now, false) },
	}
	for name, end := range endings {
		for quick, wantSeconds := range []float64{15, 15, 8} {
			r := newDetectorRig()
			r.load(queueing, time.Minute)
			for range quick {
				r.endInTrial(mib, 250*ms)
			}
			end(r)
			require.Nil(t, r.trial)
			require.False(t, r.passed)
			require.InDelta(t, wantSeconds, r.load(queueing, time.Minute).Seconds(), 0.25, "%s after %d quick ones", name, quick)
		}
	}
}

func TestTrialCountsOnlyComparableTransfers(t *testing.T) {
	r := newDetectorRig()
	r.load(queueing, time.Minute)
	trial := r.trial
	require.False(t, trial.begin(r.now, mib, 4*mib+1), "the link has not drained")
	require.False(t, trial.begin(r.now, mib/2, 0), "it would be quick anyway")
	require.True(t, trial.begin(r.now, mib, 4*mib))
	require.Equal(t, r.now.Add(500*ms), trial.deadline)

	r.endInTrial(mib/2, ms)
	r.observe(r.now, sample{began: r.now}, queueing)
	require.Zero(t, trial.quick+trial.slow)

	for range 3 {
		r.endInTrial(mib, 250*ms)
	}
	r.endInTrial(mib, time.Second)
	require.NotNil(t, r.trial, "one in four may be the store's tail")
	r.endInTrial(mib, time.Second)
	require.Nil(t, r.trial)
	require.False(t, r.passed)
}

func TestOverloadedLinkNeedsFewerTrials(t *testing.T) {
	const latency = 4 * time.Second
	fast := newDetectorRig()
	fast.load(observation{size: mib, load: 32 * mib, latency: latency, moving: latency}, time.Minute)
	fast.try(t, time.Second)
	require.EqualValues(t, 8*mib, fast.capacity)

	slow := newDetectorRig()
	took := slow.load(observation{size: mib, load: 16 * mib, latency: latency, moving: latency}, time.Minute)
	require.Equal(t, 3*latency/16, took, "three transfers must agree")
	require.EqualValues(t, 4*mib, slow.capacity)
}

func TestBurstThatSuggestsAQueueGetsATrialAtOnce(t *testing.T) {
	full := observation{size: 8 * mib, load: 30 * mib, latency: 3 * time.Second, moving: 3 * time.Second}
	for name, c := range map[string]struct {
		last  observation
		trial bool
	}{
		"a full link":      {observation{size: 8 * mib, load: 15 * mib, latency: 1500 * ms}, true},
		"slow connections": {observation{size: 8 * mib, load: 15 * mib, latency: 3 * time.Second}, false},
		"a smaller one":    {observation{size: 6 * mib, load: 15 * mib, latency: 2250 * ms}, false},
		"a lucky one":      {observation{size: 8 * mib, load: 30 * mib, latency: 1500 * ms}, false},
	} {
		r := newDetectorRig()
		burst := func() {
			for _, o := range []observation{full, full, full, c.last} {
				require.Zero(t, r.observe(r.now, sample{began: r.now}, o), name)
			}
		}
		burst()
		require.Equal(t, c.trial, r.trial != nil, name)
		if c.trial {
			r.try(t, full.latency)
			burst()
			require.Nil(t, r.trial, "a trial has found no queue, so the next one waits")
		}
	}
}

// A trial cannot go below one transfer, which here is a third of the load.
func TestTrialsFindTheQueueOfAFewLargeTransfers(t *testing.T) {
	few := observation{size: 8 * mib, load: 24 * mib, latency: 2400 * ms, moving: 2400 * ms}
	const alone = 1250 * ms
	r := newDetectorRig()
	r.load(few, time.Minute)
	r.try(t, alone)
	require.Less(t, r.load(few, time.Minute), 3*few.latency, "it only waits until the queue is back")
	r.try(t, alone)
	require.EqualValues(t, 10*mib, r.capacity)
}

// Smaller transfers may be admitted between those that count.
func TestTrialTimesEachTransferFromItsOwnStart(t *testing.T) {
	r := newDetectorRig()
	r.load(queueing, time.Minute)
	trial := r.trial
	for range 2 {
		require.True(t, trial.begin(r.now, mib, 0))
		require.Equal(t, r.now.Add(500*ms), trial.deadline)
		r.now = r.now.Add(400 * ms)
		r.endInTrial(mib, 400*ms)
		require.Equal(t, r.now.Add(2*time.Second), trial.deadline)
		r.now = r.now.Add(time.Second)
	}
}

func TestStallIsABottleneckOnlyIfItRepeats(t *testing.T) {
	stalled := observation{size: mib, load: 16 * mib, latency: 4 * time.Second}
	r := newDetectorRig()
	beforeStall := r.now
	for range 16 {
		require.Zero(t, r.observe(beforeStall.Add(stalled.latency), sample{began: beforeStall}, stalled))
	}
	r.now = r.now.Add(stalled.latency)
	r.load(queueing, time.Second)
	require.False(t, r.stalled, "the store has recovered")

	r.load(stalled, time.Minute)
	require.EqualValues(t, 4*mib, r.capacity)
}

func TestTypicalTransferIgnoresSmallOnesAndTheTail(t *testing.T) {
	var d detector
	for _, latency := range []time.Duration{time.Second, time.Minute, 2 * time.Second} {
		d.recent = append(d.recent, observation{size: 8 * mib, latency: latency})
		d.recent = append(d.recent, observation{size: 64 << 10, latency: ms}, observation{size: 64 << 10, latency: ms})
	}
	typical, count := d.typical()
	require.Equal(t, 3, count)
	require.Equal(t, 2*time.Second, typical.latency)
}

func TestTrialHoldsBackBothDirectionsUntilItsDeadline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := newLink()
		begin(t, l.Up, 4*mib)
		begin(t, l.Down, 2*mib)
		change(l.Up, func(e *estimate) {
			e.detector.trial = &trial{before: queueing, deadline: time.Now().Add(time.Second)}
			e.other.loadAtTrial = 8 * mib
		})
		require.EqualValues(t, limitMax, l.Up.Bytes(), "callers keep their load ready")
		upload := start(t.Context(), l.Up, Request{Bytes: mib})
		download := start(t.Context(), l.Down, Request{Bytes: mib})
		time.Sleep(time.Second - ms)
		require.True(t, upload.waits())
		require.True(t, download.waits())
		time.Sleep(ms)
		upload.admitted(t)
		download.admitted(t)
	})
}
