package metalog_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/requestbudget"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func startedWithBudget(t *testing.T, dollars int) *process {
	prices, _ := requestbudget.PricesOrS3("s3://bucket")
	p := connect(t, blobtest.NewMem())
	p.budget = requestbudget.NewBudget(dollars, prices)
	require.NoError(t, p.start(1, nextBoot))
	return p
}

// runChains has chains take every token that they can get. stop returns how many that were.
func (p *process) runChains(chains int) (stop func() (fragments int)) {
	ctx, cancel := context.WithCancel(p.t.Context())
	var running sync.WaitGroup
	taken := make([]int, chains)
	for i := range chains {
		running.Go(func() {
			var r requestbudget.Reservation
			for ctx.Err() == nil && retry.Sleep(ctx, p.budget.Wait(&r)) == nil {
				p.budget.Spend(&r)
				taken[i]++
			}
		})
	}
	return func() (fragments int) {
		cancel()
		running.Wait()
		for _, n := range taken {
			fragments += n
		}
		return fragments
	}
}

// createSteadily creates ten logs a second, and returns the longest wait.
func (p *process) createSteadily(logs int) (longest time.Duration) {
	var creates sync.WaitGroup
	var mu sync.Mutex
	for i := range logs {
		creates.Go(func() {
			began := time.Now()
			assert.NoError(p.t, p.createLog(fmt.Sprint("steady-", i)).Err)
			mu.Lock()
			defer mu.Unlock()
			longest = max(longest, time.Since(began))
		})
		time.Sleep(100 * time.Millisecond)
	}
	creates.Wait()
	return longest
}

func TestRecordsShareTheBudgetWithFragments(t *testing.T) {
	for chains, share := range map[int]float64{0: 1, 1: 0.5, 30: 0.25} {
		t.Run(fmt.Sprint(chains, " chains"), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				p := startedWithBudget(t, 50)
				stop := p.runChains(chains)
				began := time.Now()
				longest := p.createSteadily(2000)
				tokens := float64(time.Since(began) / p.budget.Every())
				records := float64(p.Records())
				require.InDelta(t, share, records/tokens, 0.05)
				require.Less(t, (records+float64(stop()))/tokens, 1.25)
				require.LessOrEqual(t, longest, 4*p.budget.Every())
			})
		})
	}
}

func TestRecordsWithoutBudgetDoNotWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		require.Zero(t, startedWithBudget(t, 0).createSteadily(100))
	})
}

func TestOccasionalCommandsDoNotWaitForAUsedUpBudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := startedWithBudget(t, 50)
		defer p.runChains(1)()
		for i := range 10 {
			time.Sleep(10 * time.Second)
			began := time.Now()
			for j := range 4 {
				require.NoError(t, p.createLog(fmt.Sprint("log-", i, "-", j)).Err)
			}
			require.Zero(t, time.Since(began))
		}
	})
}

func TestUnpacedCommandTakesWaitingOnesAlong(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := startedWithBudget(t, requestbudget.BudgetMin)
		p.createSteadily(30)
		records := p.Records()
		began := time.Now()
		var waiting sync.WaitGroup
		waiting.Go(func() { assert.NoError(t, p.createLog("waits").Err) })
		synctest.Wait()
		require.NoError(t, p.Confirm(t.Context()))
		require.Equal(t, records, p.Records())

		command, err := fsm.Encode(fsm.NewBeginCollection())
		require.NoError(t, err)
		require.NoError(t, p.Propose(t.Context(), command).Err)
		waiting.Wait()
		require.Equal(t, records+1, p.Records())
		require.Zero(t, time.Since(began))
	})
}
