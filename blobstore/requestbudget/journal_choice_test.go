package requestbudget

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

// The forecast must say what a Budget does to three writers that always have records.
func TestJournalForecastFollowsBudget(t *testing.T) {
	const url, span = "s3://a--use1-az4--x-s3", 2 * time.Minute
	s3, _ := PricesOrS3("s3://main")
	express, _ := PricesOrExpress(url)
	var journals []JournalBucket
	for _, ms := range []time.Duration{6, 8, 9} {
		journals = append(journals, JournalBucket{URL: url, Creates: []time.Duration{ms * time.Millisecond}, Prices: express})
	}
	choices := JournalChoices("s3://main", []time.Duration{40 * time.Millisecond}, s3, journals, 2)
	require.InDelta(t, 12_000, choices[0].P50, 1000, "one and a half creates of the second fastest")
	for _, c := range choices {
		bubble.Test(t, func(t *testing.T) {
			b := NewBudget(c.Budget, s3)
			began := time.Now()
			var creates atomic.Int64
			var writers sync.WaitGroup
			for _, j := range journals {
				writers.Go(func() {
					for time.Since(began) < span {
						time.Sleep(b.JournalWait())
						b.ChargeJournal(express.Requests(1, 0, 0, 0), len(journals))
						creates.Add(1)
						time.Sleep(j.Creates[0])
					}
				})
			}
			for time.Since(began) < span {
				time.Sleep(time.Second)
				b.Spend(&Reservation{})
			}
			writers.Wait()
			require.InEpsilon(t, c.CreatesPerSecond, float64(creates.Load())/span.Seconds(), 0.15, c.Setting)
		})
		if c.Budget > 0 {
			require.InEpsilon(t, c.Budget, *c.Dollars, 0.05)
		}
	}
}

func TestJournalForecastFallsBack(t *testing.T) {
	s3, _ := PricesOrS3("s3://main")
	creates := []time.Duration{40 * time.Millisecond}
	dear := JournalBucket{URL: "s3://standard", Creates: creates, Prices: s3}
	choices := JournalChoices("s3://main", creates, s3, []JournalBucket{dear, dear, dear}, 2)
	require.False(t, choices[0].FallsBack, "without a budget")
	want := Choices("s3://main", creates, s3)[2]
	want.FallsBack = true
	require.Equal(t, want, choices[2])
}
