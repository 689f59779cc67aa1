package requestbudget

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// spending runs journal chains that always have records, and a bucket chain that wants a fragment so often, until the
// journals are suspended. It returns the shares of the budget that they spend.
func spending(t *testing.T, b *Budget, chains, members int, fragmentEvery time.Duration) (onJournals, onFragments float64) {
	zonal, _ := PricesOrExpress("s3://a--x-s3")
	slotPrice := zonal.Requests(1, 0, 0, 0)
	const tokens = 2000
	ctx, cancel := context.WithTimeout(t.Context(), tokens*b.Every())
	defer cancel()
	var slots atomic.Int64
	var writers sync.WaitGroup
	for i := range chains * members {
		writers.Go(func() {
			defer cancel()
			for retry.Sleep(ctx, b.JournalWait()) == nil && !b.JournalsSuspended() {
				time.Sleep(time.Microsecond) // the others have passed the wait too
				b.ChargeJournal(slotPrice, members)
				slots.Add(1)
				time.Sleep(time.Duration(6000+500*i) * time.Microsecond)
			}
		})
	}
	fragments := 0
	var r Reservation
	for retry.Sleep(ctx, fragmentEvery) == nil && retry.Sleep(ctx, b.Wait(&r)) == nil {
		b.Spend(&r)
		fragments++
	}
	writers.Wait()
	return float64(slots.Load()) * slotPrice * (1 + hedgedShare) / b.tokenPrice / tokens, float64(fragments) / tokens
}

func TestJournalsStayWithinTheBudget(t *testing.T) {
	main, _ := PricesOrS3("s3://main")
	for _, dollars := range []int{BudgetMin, 50, 300} {
		for _, shape := range []struct{ chains, members int }{{1, 1}, {1, 3}, {4, 3}} {
			if dollars == BudgetMin && shape.chains > 1 {
				continue // one create each per journalWaitMax costs more than that
			}
			t.Run(fmt.Sprintf("%d dollars, %+v", dollars, shape), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					onJournals, onFragments := spending(t, NewBudget(dollars, main), shape.chains, shape.members, 10*time.Second)
					t.Logf("alone: %.2f + %.2f", onJournals, onFragments)
					require.InDelta(t, 1, onJournals+onFragments, 0.05, "journals use the budget up")

					onJournals, onFragments = spending(t, NewBudget(dollars, main), shape.chains, shape.members, time.Millisecond)
					t.Logf("beside a busy bucket log: %.2f + %.2f", onJournals, onFragments)
					require.Less(t, onJournals+onFragments, 1.05)
					if shape.members == 1 {
						require.Greater(t, onFragments, 0.4)
						require.Greater(t, onJournals, 0.3)
					}
				})
			})
		}
	}
}

func TestJournalsThatOverdrawAreSuspended(t *testing.T) {
	main, _ := PricesOrS3("s3://main")
	bubble.Test(t, func(t *testing.T) {
		b := NewBudget(BudgetMin, main)
		spending(t, b, 8, 3, 10*time.Second)
		require.True(t, b.JournalsSuspended())
		time.Sleep(b.suspension())
		require.False(t, b.JournalsSuspended())
	})
}

func TestJournalsWaitNoLongerThanFragments(t *testing.T) {
	var none *Budget
	none.ChargeJournal(1, 1)
	require.Zero(t, none.JournalWait())
	require.False(t, none.JournalsSuspended())
	bubble.Test(t, func(t *testing.T) {
		prices, _ := PricesOrS3("s3://main")
		b := NewBudget(BudgetMin, prices)
		for range burstMin {
			b.ChargeJournal(1.5*b.tokenPrice, 1)
			require.Zero(t, b.JournalWait())
		}
		for range 20 {
			b.ChargeJournal(1.5*b.tokenPrice, 1)
			require.LessOrEqual(t, b.JournalWait(), b.Every())
			time.Sleep(b.JournalWait())
		}
		require.True(t, b.JournalsSuspended())
	})
}
