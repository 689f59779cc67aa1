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

// spending runs journals that always have records, and a chain that wants a fragment so often. It
// returns the shares of the budget that they spend.
func spending(t *testing.T, dollars, journals int, fragmentEvery time.Duration) (onJournals, onFragments float64) {
	main, _ := PricesOrS3("s3://main")
	zonal, _ := PricesOrExpress("s3://a--x-s3")
	slotPrice := zonal.Requests(1, 0, 0, 0)
	b := NewBudget(dollars, main)
	const tokens = 2000
	ctx, cancel := context.WithTimeout(t.Context(), tokens*b.Every())
	defer cancel()
	var slots atomic.Int64
	var writers sync.WaitGroup
	for i := range journals {
		writers.Go(func() {
			for retry.Sleep(ctx, b.JournalWait()) == nil {
				time.Sleep(time.Microsecond) // the others have passed the wait too
				b.ChargeJournal(slotPrice)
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
	for _, dollars := range []int{BudgetMin, 50, 300} {
		for _, journals := range []int{1, 3, 12} {
			if dollars == BudgetMin && journals > 3 {
				continue // one create each per journalWaitMax costs more than that
			}
			t.Run(fmt.Sprintf("%d dollars, %d journals", dollars, journals), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					onJournals, onFragments := spending(t, dollars, journals, 10*time.Second)
					t.Logf("alone: %.2f + %.2f", onJournals, onFragments)
					require.InDelta(t, 1, onJournals+onFragments, 0.05, "journals use the budget up")

					onJournals, onFragments = spending(t, dollars, journals, time.Millisecond)
					t.Logf("beside a busy bucket log: %.2f + %.2f", onJournals, onFragments)
					require.Less(t, onJournals+onFragments, 1.05)
					require.Greater(t, onFragments, 0.4)
					require.Greater(t, onJournals, 0.4)
				})
			})
		}
	}
}

func TestJournalsWaitOnlyForAnEmptyBudget(t *testing.T) {
	var none *Budget
	none.ChargeJournal(1)
	require.Zero(t, none.JournalWait())
	bubble.Test(t, func(t *testing.T) {
		prices, _ := PricesOrS3("s3://main")
		b := NewBudget(BudgetMin, prices)
		b.ChargeJournal(b.tokenPrice)
		require.Zero(t, b.JournalWait())
		b.ChargeJournal(100 * b.tokenPrice)
		require.Equal(t, journalWaitMax, b.JournalWait())
		time.Sleep(journalWaitMax)
		require.Zero(t, b.JournalWait())
	})
}
