package node_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// budgetCase is a steady load on one log under a request budget.
type budgetCase struct {
	budget    int
	members   int // journal buckets; 0: the log has durability bucket
	dear      bool
	perSecond int // appends at random moments; 0: one after the other
}

// run returns the mean time of an append and the cost of a month, once the budget's savings are used up.
func (bc budgetCase) run(t *testing.T) (mean time.Duration, dollars float64) {
	bubble.Test(t, func(t *testing.T) {
		c := newZonalCloud(t, bc.members, 0)
		c.dear = bc.dear
		c.config.RequestBudget = bc.budget
		in := c.start()
		w := c.writer(in)
		load := func(lasts time.Duration) []time.Duration {
			if bc.perSecond > 0 {
				return appendAtRandom(t, w, bc.perSecond, lasts)
			}
			return appendInTurn(t, w, lasts)
		}
		thousandCreates := 16_000 * time.Second / time.Duration(bc.budget)
		load(max(thousandCreates/10, 20*time.Second))
		before := c.dollars(in)
		began := time.Now()
		times := load(max(thousandCreates/4, testenv.Pick(time.Minute, 5*time.Minute)))
		dollars = (c.dollars(in) - before) * requestbudget.HoursPerMonth / time.Since(began).Hours()
		for _, took := range times {
			mean += took / time.Duration(len(times))
		}
		require.NoError(t, in.Close())
	})
	return mean, dollars
}

// appendInTurn appends one entry after the other, and returns the latencies.
func appendInTurn(t *testing.T, w *wpd.Writer, lasts time.Duration) (times []time.Duration) {
	for end := time.Now().Add(lasts); time.Now().Before(end); {
		began := time.Now()
		_, err := w.Append(t.Context(), []byte("entry"))
		require.NoError(t, err)
		times = append(times, time.Since(began))
	}
	return times
}

func TestJournalBucketsAreNoSlowerThanTheBucket(t *testing.T) {
	cases := []budgetCase{{50, 3, true, 0}, {50, 3, false, 0}, {20, 3, false, 1}, {10, 1, false, 0}}
	if testenv.FullSize() {
		cases = nil
		for _, budget := range []int{10, 20, 40, 50, 100, 300} {
			for members := 1; members <= 3; members++ {
				for _, perSecond := range []int{0, 1, 10} {
					cases = append(cases, budgetCase{budget, members, false, perSecond}, budgetCase{budget, members, true, perSecond})
				}
			}
		}
	}
	for _, bc := range cases {
		t.Run(fmt.Sprintf("%+v", bc), func(t *testing.T) {
			bucketMean, bucketDollars := budgetCase{budget: bc.budget, perSecond: bc.perSecond}.run(t)
			mean, dollars := bc.run(t)
			t.Logf("journal: %v, $%.0f; bucket: %v, $%.0f", mean.Round(time.Millisecond), dollars, bucketMean.Round(time.Millisecond), bucketDollars)
			require.Less(t, mean, bucketMean*12/10) // the mean of a few hundred random arrivals varies by a tenth
			require.Less(t, dollars, 1.1*max(float64(bc.budget), bucketDollars))
		})
	}
}

func TestLogsLeaveDearJournalsOnlyWhileTheLoadLasts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newZonalCloud(t, 3, 0)
		c.dear = true
		c.config.RequestBudget = 50
		in := c.start()
		w := &journalWriter{t: t}
		w.moveTo(in)
		putRarely := func() (last wpd.Durability) {
			for range 30 {
				time.Sleep(5 * time.Second)
				last = w.put(1)
			}
			return last
		}
		require.Equal(t, wpd.DurabilityJournal, putRarely())

		require.Equal(t, wpd.DurabilityBucket, w.put(20))
		require.Zero(t, w.putFor(3 * time.Minute)[wpd.DurabilityJournal])
		require.Contains(t, in.Logs().JournalStatus().Reason, "request_budget")
		require.Empty(t, in.Logs().JournalStatus().Failing)

		require.Equal(t, wpd.DurabilityJournal, putRarely())
		require.Equal(t, w.entries, in.get(t, "fast"))
		require.NoError(t, in.Close())
	})
}

func TestDearJournalsStillBridgeOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newZonalCloud(t, 3, 0)
		c.dear = true
		c.config.RequestBudget = 50
		in := c.start()
		w := &journalWriter{t: t}
		w.moveTo(in)
		w.put(1)
		time.Sleep(time.Minute)
		resume := in.pause()
		time.AfterFunc(time.Minute, resume)
		require.Zero(t, w.putFor(50 * time.Second)[wpd.DurabilityBucket])
		time.Sleep(time.Minute)
		require.Equal(t, w.entries, in.get(t, "fast"))
		require.NoError(t, in.Close())
	})
}
