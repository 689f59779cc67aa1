package health

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

var defaults = LimitsFor(3*time.Second, 600*time.Millisecond)

func TestLimits(t *testing.T) {
	require.Equal(t, Limits{Silence: 400 * time.Millisecond, Ping: 300 * time.Millisecond, Bucket: time.Second, Stall: 1500 * time.Millisecond}, defaults)
	require.Equal(t, defaults, LimitsFor(500*time.Millisecond, 600*time.Millisecond), "a short lease lowers no limit")
	require.Equal(t, 10*time.Second, LimitsFor(30*time.Second, 600*time.Millisecond).Bucket)
	require.Equal(t, 2*time.Second, LimitsFor(3*time.Second, 3*time.Second).Silence)

	require.Equal(t, time.Second, defaults.BucketLimit([]Check{{Bucket: 50 * time.Millisecond}}))
	require.Equal(t, 2*time.Second, defaults.BucketLimit([]Check{{Bucket: 500 * time.Millisecond}, {Bucket: 50 * time.Millisecond}}))
	require.Equal(t, 7*time.Second, defaults.BucketLimit([]Check{{Bucket: 3 * time.Second}}))
	require.Equal(t, 4*time.Second, defaults.BucketLimit(nil))
}

func TestEveryCauseHasTexts(t *testing.T) {
	require.Len(t, causeTexts, len(Causes))
	for _, c := range Causes {
		require.NotEqual(t, "unknown", c.String())
	}
	require.Equal(t, "unknown", Cause(99).String())
	require.Contains(t, Cause(99).Symptom(), "99")
}

// fakeSensors has a bucket at which the first writes fail, the first reads hang, and other writes take a time.
type fakeSensors struct {
	delays   Delays
	takes    time.Duration
	readsIn  time.Duration
	failures int32
	failure  error // nil: any error
	hung     int32
	refused  int32   // reads, with failure
	rates    Traffic // in a second

	tries, reads atomic.Int32
}

func (s *fakeSensors) Delays() Delays { return s.delays }

func (s *fakeSensors) Traffic() Traffic {
	millis := time.Now().UnixMilli() % 1e6
	return Traffic{Moved: s.rates.Moved * millis / 1000, JustSent: s.rates.JustSent, Stored: s.rates.Stored * millis / 1000}
}

func (s *fakeSensors) PauseTraffic(context.Context) func() { return func() {} }

func (s *fakeSensors) TryBucket(ctx context.Context) error {
	if s.tries.Add(1) <= s.failures {
		return cmp.Or(s.failure, errors.New("refused"))
	}
	return retry.Sleep(ctx, s.takes)
}

func (s *fakeSensors) TryRead(ctx context.Context) error {
	n := s.reads.Add(1)
	if n <= s.refused {
		return cmp.Or(s.failure, errors.New("refused"))
	}
	if n <= s.hung {
		<-ctx.Done()
	}
	return cmp.Or(ctx.Err(), retry.Sleep(ctx, s.readsIn))
}

func TestRun(t *testing.T) {
	const ms = time.Millisecond
	uploads, replay, crawl := Traffic{Moved: 5e6, Stored: 5e6}, Traffic{Moved: 5e6}, Traffic{Moved: 1e5, Stored: 1e5}
	for name, c := range map[string]struct {
		sensors *fakeSensors
		limit   time.Duration
		want    Check
	}{
		"well":                  {&fakeSensors{takes: 40 * ms}, time.Second, Check{Quick: true, Bucket: 40 * ms}},
		"slow bucket":           {&fakeSensors{takes: 2000 * ms}, time.Second, Check{Fault: Bucket, Bucket: time.Second}},
		"slow bucket, not used": {&fakeSensors{takes: 2000 * ms}, 0, Check{Quick: true}},
		"some requests fail":    {&fakeSensors{takes: 40 * ms, failures: 2}, time.Second, Check{Bucket: 40 * ms}},
		"all requests fail":     {&fakeSensors{failures: 3}, time.Second, Check{Fault: Bucket}},
		"large upload":          {&fakeSensors{delays: Delays{Bucket: time.Minute}, takes: 40 * ms}, time.Second, Check{Quick: true, Bucket: 40 * ms}},
		"writes are declined":   {&fakeSensors{failures: 3, failure: ErrDeclined}, time.Second, Check{}},
		"two reads hang":        {&fakeSensors{hung: 2}, time.Second, Check{Quick: true}},
		"a few reads hang":      {&fakeSensors{hung: 7}, time.Second, Check{}},
		"many reads hang":       {&fakeSensors{hung: 8}, time.Second, Check{Fault: Bucket}},
		"a few reads fail":      {&fakeSensors{refused: 12}, time.Second, Check{Quick: true}},
		"most reads fail":       {&fakeSensors{refused: 47}, time.Second, Check{}},
		"all reads fail":        {&fakeSensors{refused: 48}, time.Second, Check{Fault: Bucket}},
		"reads are declined":    {&fakeSensors{refused: 48, failure: ErrDeclined}, time.Second, Check{Quick: true}},
		"behind a replay":       {&fakeSensors{takes: 2000 * ms, rates: replay}, time.Second, Check{Quick: true, Bucket: 2000 * ms}},
		"hung beside a replay":  {&fakeSensors{takes: time.Hour, rates: replay}, time.Second, Check{Fault: Bucket, Bucket: 4000 * ms}},
		"far behind uploads":    {&fakeSensors{takes: time.Hour, rates: uploads}, time.Second, Check{Bucket: 4000 * ms}},
		"slow reads":            {&fakeSensors{readsIn: 2000 * ms}, 4 * time.Second, Check{Quick: true, Bucket: 2000 * ms}},
		"slow link is full":     {&fakeSensors{takes: time.Hour, rates: crawl}, 8 * time.Second, Check{Bucket: 8000 * ms}},
		"link crawls":           {&fakeSensors{takes: 2000 * ms, rates: crawl}, time.Second, Check{Fault: Bucket, Bucket: time.Second}},
		"busy disk":             {&fakeSensors{delays: Delays{JournalDisk: 500 * ms}}, 0, Check{}},
		"hung disk":             {&fakeSensors{delays: Delays{CacheDisk: 1500 * ms}}, 0, Check{Fault: CacheDisk}},
		"pause ages the disks":  {&fakeSensors{delays: Delays{Paused: 2000 * ms, DataDisk: 2000 * ms}}, 0, Check{Fault: Paused}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				require.Equal(t, c.want, Run(t.Context(), c.sensors, defaults, c.limit))
				require.Equal(t, c.limit > 0, c.sensors.tries.Load() > 0)
			})
		})
	}
}

func TestCheckThatIsCutShortFindsNoFault(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		busy := &fakeSensors{takes: 3 * time.Second, rates: Traffic{Moved: 5e6}}
		require.Equal(t, Check{Bucket: 2 * time.Second}, Run(ctx, busy, defaults, time.Second))
	})
}

// On a busy link, a check waits for its other reads only while the time of those that have ended explains them.
func TestBusyLinkDoesNotExcuseLostReads(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		hung    int32
		readsIn time.Duration
		waits   time.Duration
		fault   Cause
	}{
		"the queue is short":      {14, 250 * ms, 2000 * ms, Bucket},
		"the queue is long":       {14, 900 * ms, 4000 * ms, Bucket},
		"most reads may be in it": {25, 50 * ms, 4000 * ms, Bucket},
		"few reads are missing":   {7, 50 * ms, 4000 * ms, 0},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				busy := &fakeSensors{hung: c.hung, readsIn: c.readsIn, rates: Traffic{Moved: 5e6}}
				began := time.Now()
				require.Equal(t, c.fault, Run(t.Context(), busy, defaults, time.Second).Fault)
				require.Equal(t, c.waits, time.Since(began))
			})
		})
	}
}

func TestWitnessDoesNotWaitLongForItsLastRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began := time.Now()
		c := Run(t.Context(), &fakeSensors{hung: 1}, defaults, defaults.BucketLimitMax())
		require.True(t, defaults.Witnesses(c))
		require.Equal(t, defaults.Bucket, time.Since(began))
	})
}

func TestPace(t *testing.T) {
	var p Pace
	now := time.Now()
	checksIn := func(span time.Duration) (checks int) {
		for end := now.Add(span); now.Before(end); now = now.Add(2 * time.Second) {
			if p.Due(now) {
				p.Checked(now)
				checks++
			}
		}
		return checks
	}
	require.Equal(t, 10, checksIn(20*time.Second))
	require.Less(t, checksIn(10*time.Minute), 40)
	require.Equal(t, 60, checksIn(time.Hour))
	now = now.Add(3 * time.Minute)
	require.Equal(t, 10, checksIn(20*time.Second), "after a long time without checks")
	checksIn(time.Hour)
	p.Reset()
	require.Equal(t, 10, checksIn(20*time.Second))
}

func TestPauses(t *testing.T) {
	p, now := NewPauses(defaults), time.Now()
	tick := func(after time.Duration) bool {
		now = now.Add(after)
		return p.Tick(now)
	}
	require.False(t, tick(time.Hour), "the first tick")
	require.False(t, tick(2*TickEvery), "a late timer")
	require.Zero(t, p.Total(now))

	require.True(t, tick(time.Second))
	require.False(t, tick(TickEvery))
	require.True(t, tick(500*time.Millisecond))
	require.Equal(t, 1500*time.Millisecond, p.Total(now))

	require.True(t, tick(time.Minute))
	require.Equal(t, 3*time.Second, p.Total(now), "only the window counts")
	for range 20 {
		tick(TickEvery)
	}
	require.Equal(t, time.Second, p.Total(now))
	for range 10 {
		tick(TickEvery)
	}
	require.Zero(t, p.Total(now))
	require.Empty(t, p.pauses)
}

// probationOf passes a check each second, and returns how long the verdict lasted.
func probationOf(table *Table, identity string, now *time.Time) time.Duration {
	began := *now
	for !table.Pass(identity, *now) {
		*now = now.Add(time.Second)
	}
	return now.Sub(began)
}

func TestProbationGrowsWithRelapses(t *testing.T) {
	var table Table
	now := time.Now()
	current := func(string, uint64) bool { return true }
	var seconds []int
	for range 9 {
		require.True(t, table.Fail("a", 1, Bucket, now))
		seconds = append(seconds, int(probationOf(&table, "a", &now).Seconds()))
		require.Empty(t, table.All())
		now = now.Add(9 * time.Minute)
		table.Prune(current, now)
	}
	require.Equal(t, []int{5, 10, 20, 40, 80, 160, 320, 600, 600}, seconds)

	table.Prune(current, now.Add(time.Minute))
	require.Empty(t, table.records, "it has stayed well")
}

func TestFailureRestartsProbation(t *testing.T) {
	var table Table
	began := time.Now()
	require.True(t, table.Fail("a", 1, Silent, began))
	require.True(t, table.Failing("a"))
	require.False(t, table.Pass("a", began))
	require.False(t, table.Failing("a"))
	require.True(t, table.All()[0].Probation)
	require.Equal(t, []string{"a"}, table.OnProbation())

	now := began.Add(4 * time.Second)
	require.False(t, table.Fail("a", 1, Paused, now))
	require.Equal(t, []Sick{{Verdict: Verdict{Cause: Paused, Since: began.Round(0)}, Identity: "a", Boot: 1}}, table.All())
	require.Equal(t, 5*time.Second, probationOf(&table, "a", &now))
}

func TestVerdictIsAboutOneBoot(t *testing.T) {
	now := time.Now()
	table := Inherit([]Sick{{Verdict: Verdict{Cause: Bucket}, Identity: "a", Boot: 1, Relapses: 3}})
	require.Equal(t, Bucket, table.Cause("a", 1))
	require.Zero(t, table.Cause("a", 2))
	require.Equal(t, 40*time.Second, probationOf(&table, "a", &now))

	require.True(t, table.Fail("a", 2, Silent, now))
	require.Zero(t, table.All()[0].Relapses)
	table.Prune(func(_ string, boot uint64) bool { return boot == 3 }, now)
	require.Empty(t, table.All())
}
