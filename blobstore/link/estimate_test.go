package link

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// estimateRig is one direction with a limit, and a clock.
type estimateRig struct {
	*estimate
	now time.Time
}

// justLimited has a limit of 8 MiB, and has not been probed.
func justLimited() *estimateRig {
	r := &estimateRig{estimate: &newLink().Up.estimate, now: time.Now()}
	r.foundBottleneck(r.now, 40*mib)
	return r
}

// probed knows that 1 MiB takes 100 ms alone, so its target is 200 ms.
func probed() *estimateRig {
	r := justLimited()
	r.unloaded = 100 * ms
	r.probedSize = mib
	r.timedSize = mib
	r.probedAt = r.now
	r.confirmed = true
	r.setTarget(r.now)
	return r
}

// transfer runs so many transfers at once.
func (r *estimateRig) transfer(count int, size int64, latency time.Duration) {
	var samples []sample
	for range count {
		samples = append(samples, r.begin(r.now, size))
	}
	r.now = r.now.Add(latency)
	for _, s := range samples {
		r.end(r.now, s, size, progress{moving: latency})
	}
}

// runRound ends a round in which so many transfers of 1 MiB were in flight at once. The round before it does not count.
func (r *estimateRig) runRound(count int64, latency time.Duration) {
	r.now = r.now.Add(latency)
	r.last = round{}
	r.round = round{
		busy: latency, delivered: count * mib, peak: count * mib,
		latencies: []time.Duration{latency}, bytes: count * mib, count: count,
	}
	r.endRound(r.now)
}

func TestBottleneckLimitsBothDirections(t *testing.T) {
	for capacity, want := range map[float64]int64{100 << 10: limitMin, 10 * mib: 3 * mib, 100 * mib: 8 * mib} {
		e := &newLink().Down.estimate
		e.foundBottleneck(time.Now(), capacity)
		require.Equal(t, want, e.allowed())
		require.EqualValues(t, 8*mib, e.other.allowed())

		e.other.foundBottleneck(time.Now(), 1)
		require.Equal(t, want, e.allowed(), "a limit is not replaced")
	}
}

func TestLimitAfterARound(t *testing.T) {
	for name, c := range map[string]struct {
		rig     *estimateRig
		count   int64
		latency time.Duration
		want    float64 // MiB
	}{
		"quick transfers raise it to the rate times the target": {probed(), 8, 100 * ms, 16},
		"transfers that take the target keep it":                {probed(), 8, 200 * ms, 8},
		"slower ones lower it":                                  {probed(), 8, 250 * ms, 6.4},
		"a light load does not":                                 {probed(), 3, 250 * ms, 8},
		"it grows faster before the first probe":                {justLimited(), 8, 150 * ms, 2 * 16},
		"but at most three times as fast":                       {justLimited(), 8, 50 * ms, 3 * 48},
	} {
		c.rig.runRound(c.count, c.latency)
		require.InDelta(t, c.want*mib, c.rig.limit, 1, name)
		require.Nil(t, c.rig.probe, name)
	}
}

func TestTwoTransfersAlwaysFit(t *testing.T) {
	r := probed()
	r.limit = 2 * mib
	r.runRound(2, 290*ms)
	require.EqualValues(t, 2.25*mib, r.limit)
}

func TestOneSlowRoundFarBelowTheLimitIsChance(t *testing.T) {
	r := probed()
	r.limit = 64 * mib
	r.runRound(8, 200*ms)
	require.EqualValues(t, 64*mib, r.limit)
	r.runRound(8, 200*ms)
	require.EqualValues(t, 8*mib, r.limit)
}

func TestTransfersThatEndNoRound(t *testing.T) {
	r := probed()
	r.transfer(100, SmallBytes, 250*ms)
	require.Zero(t, r.rate, "small ones")
	r.transfer(1, 8*mib, 500*ms)
	require.Zero(t, r.rate, "one that may be the store's tail")

	r = probed()
	r.limitedAt = r.now.Add(ms)
	r.transfer(8, mib, time.Second)
	require.Zero(t, r.rate, "those from before the limit")

	r.transfer(2, mib, 250*ms)
	require.EqualValues(t, 8*mib, r.rate)
}

func TestProbeComesBeforeALimitFallsWithoutExplanation(t *testing.T) {
	for name, prepare := range map[string]func(*estimateRig){
		"one probe is not enough":   func(r *estimateRig) { r.confirmed = false },
		"the last one is old":       func(r *estimateRig) { r.now = r.now.Add(probeEvery) },
		"it timed a larger size":    func(r *estimateRig) { r.probedSize = 2 * mib },
		"it timed a smaller size":   func(r *estimateRig) { r.probedSize = mib / 2 },
		"transfers take far longer": func(r *estimateRig) { r.unloaded = 70 * ms },
	} {
		r := probed()
		prepare(r)
		r.runRound(8, 250*ms)
		require.NotNil(t, r.probe, name)
		require.EqualValues(t, 8*mib, r.limit, name)
		require.EqualValues(t, mib, r.allowed(), name)
		require.Equal(t, r.other.piece(), r.other.allowed(), name)
	}
}

// Each case begins with 8 transfers of 1 MiB in 400 ms. At that rate the link needs 50 ms for one.
func TestProbeSetsTheTarget(t *testing.T) {
	for name, c := range map[string]struct {
		alone  []time.Duration
		target time.Duration
		limit  float64 // MiB
	}{
		"twice the time alone":            {[]time.Duration{80 * ms}, 160 * ms, 3.2},
		"never below the minimum":         {[]time.Duration{50 * ms}, targetMin, 2.4},
		"the shorter of two slow ones":    {[]time.Duration{900 * ms, 80 * ms}, 160 * ms, 3.2},
		"more if the time is the store's": {[]time.Duration{150 * ms, 700 * ms}, 350 * ms, 7},
		"a slow store raises the limit":   {[]time.Duration{400 * ms, 400 * ms}, 1100 * ms, 22},
	} {
		r := justLimited()
		r.runRound(8, 400*ms)
		for _, latency := range c.alone {
			require.NotNil(t, r.probe, name)
			r.transfer(1, mib, latency)
		}
		require.Nil(t, r.probe, name)
		require.InDelta(t, c.target, r.target, 10, name)
		require.InDelta(t, c.limit*mib, r.limit, 1, name)
	}
}

// The probe before has timed 1 MiB at 100 ms. A smaller transfer that takes as long has met a delay of the store.
func TestProbeConfirmsOnlyOneOfItsSizeAndTime(t *testing.T) {
	for name, c := range map[string]struct {
		size      int64
		alone     time.Duration
		confirmed bool
	}{
		"about the same": {mib * 9 / 10, 90 * ms, true},
		"a shorter time": {mib, 60 * ms, false},
		"a smaller size": {mib * 2 / 3, 90 * ms, false},
		"a larger size":  {mib * 3 / 2, 90 * ms, false},
	} {
		r := probed()
		r.confirmed = false
		r.runRound(4, 300*ms)
		r.transfer(1, c.size, c.alone)
		require.Equal(t, c.alone, r.unloaded, name)
		require.Equal(t, c.confirmed, r.confirmed, name)
	}
}

func TestProbeTimesOnlyATransferThatHasTheLinkAlone(t *testing.T) {
	r := justLimited()
	r.runRound(8, 400*ms)
	download := r.other.begin(r.now, 8*mib)
	r.transfer(1, mib, 80*ms)
	r.other.end(r.now, download, 0, progress{})
	upload := r.begin(r.now, mib)
	r.transfer(1, mib, 80*ms)
	r.end(r.now, upload, 0, progress{})
	require.Zero(t, r.unloaded)

	r.transfer(1, mib, 80*ms)
	require.Equal(t, 80*ms, r.unloaded)
}

func TestProbeFollowsALoadOfSmallerTransfers(t *testing.T) {
	r := justLimited()
	r.runRound(8, 400*ms)
	for range 4 {
		require.EqualValues(t, mib, r.piece())
		r.transfer(1, mib/4, 20*ms)
	}
	require.EqualValues(t, mib/4, r.piece())
	r.transfer(1, mib/4, 20*ms)
	require.Equal(t, 20*ms, r.unloaded)
}

func TestProbeWithoutTransfersIsGivenUpForAWhile(t *testing.T) {
	r := justLimited()
	r.runRound(8, 400*ms)
	r.now = r.now.Add(time.Minute)
	r.other.advance(r.now)
	require.EqualValues(t, 8*mib, r.allowed())

	r.runRound(8, 400*ms)
	require.Nil(t, r.probe)
	r.now = r.now.Add(probeEvery)
	r.runRound(8, 400*ms)
	require.NotNil(t, r.probe)
}

func TestLoadedDirectionsAllowTheSameQueue(t *testing.T) {
	r := probed()
	r.other.unloaded = 400 * ms
	r.other.loadedAt = r.now
	r.setTarget(r.now)
	require.Equal(t, 500*ms, r.target)
	r.setTarget(r.now.Add(probeEvery))
	require.Equal(t, 200*ms, r.target)
}

func TestLinkIsFullAfterSeveralRoundsAndForAWhile(t *testing.T) {
	r := probed()
	for range 6 {
		require.False(t, r.full(r.now))
		r.runRound(8, 200*ms)
	}
	require.True(t, r.full(r.now.Add(3*time.Second)))
	require.False(t, r.full(r.now.Add(4*time.Second)))
}

func TestLimitIsRemovedAfterEightFastRoundsInARow(t *testing.T) {
	r := probed()
	for range 20 {
		r.runRound(4, 100*ms) // no queue, but only at the rate of the bottleneck
	}
	for range 7 {
		r.runRound(6, 100*ms)
	}
	r.runRound(1, 100*ms)
	for range 8 {
		require.True(t, r.limited())
		r.runRound(6, 100*ms)
	}
	require.EqualValues(t, limitMax, r.allowed())
	require.Equal(t, newControl(), r.control)
}
