package segment

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// tenASecond returns a budget that buys ten creates a second, with 7 % for their hedges, and saves 20.
func tenASecond() *requestbudget.Budget {
	return requestbudget.NewBudget(10*3600*requestbudget.HoursPerMonth*107/100, &requestbudget.Prices{Create: 1000})
}

func TestBudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newStore()
		w := create(t, s, Options{Budget: tenASecond(), FragmentBytes: 64 << 10})
		a := newAppender(t, w)
		atOnce := func() bool {
			x, _ := a.add(1, 100)
			synctest.Wait()
			return x.settled()
		}
		for range 50 {
			require.True(t, atOnce(), "an occasional append does not wait")
			time.Sleep(200 * time.Millisecond)
		}
		before := s.Count(blobtest.Create)
		for range 2000 { // ten seconds
			a.add(1, 100)
			time.Sleep(5 * time.Millisecond)
		}
		require.InDelta(t, 20+100, s.Count(blobtest.Create)-before, 1)

		before = s.Count(blobtest.Create)
		for range 100 {
			a.add(1, 40<<10)
			synctest.Wait()
		}
		require.GreaterOrEqual(t, s.Count(blobtest.Create), before+99, "full fragments do not wait")
		x, _ := a.add(1, 100)
		time.Sleep(201 * time.Millisecond)
		require.True(t, x.settled(), "and leave a debt of one token at most")

		require.False(t, atOnce())
		start := time.Now()
		require.NoError(t, w.Flush(t.Context()))
		require.Zero(t, time.Since(start), "a flush does not wait")
		require.NoError(t, w.Close(t.Context()))
	})
}

// Chains share a budget in turns, also beside one whose fragments are all full.
func TestBudgetIsShared(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		budget := tenASecond()
		var stores []*store
		var writers []*Writer
		var appenders []*appender
		for range 3 {
			s := newStore()
			w := create(t, s, Options{Budget: budget, FragmentBytes: 64 << 10})
			stores, writers, appenders = append(stores, s), append(writers, w), append(appenders, newAppender(t, w))
		}
		run := func(bulk bool) (creates [2]int) {
			for i := range creates {
				creates[i] = -stores[i].Count(blobtest.Create)
			}
			for range 500 { // ten seconds
				appenders[0].add(1, 100)
				appenders[1].add(1, 100)
				if bulk {
					appenders[2].add(1, 40<<10)
				}
				time.Sleep(20 * time.Millisecond)
			}
			for i := range creates {
				creates[i] += stores[i].Count(blobtest.Create)
			}
			return creates
		}
		require.InDeltaSlice(t, []int{60, 60}, new(run(false))[:], 2)
		require.InDeltaSlice(t, []int{28, 28}, new(run(true))[:], 6)
		for _, w := range writers {
			require.NoError(t, w.Close(t.Context()))
		}
	})
}
