package listenerbudget

import (
	"context"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// takeAll takes one slot after another for an owner, as long as that needs no wait.
func takeAll(p *Pool, o Owner) (holds []*Hold) {
	for h := p.HoldFor(o, nil); h.TryTake(1); h = p.HoldFor(o, nil) {
		holds = append(holds, h)
	}
	return holds
}

func TestNoOwnerGetsTheWholePool(t *testing.T) {
	p := NewPool(128, Exact)
	require.Len(t, takeAll(p, Owner{Tenant: "a", Flow: "bulk"}), 96)
	for i := range 100 {
		takeAll(p, Owner{Tenant: "a", Flow: strconv.Itoa(i)})
	}
	require.Equal(t, 120, p.Used())
	require.Len(t, takeAll(p, Owner{Tenant: "b", Flow: "quiet"}), 8)
}

func TestJournalLogsPassAnyNumberOfTheirTenantsLogs(t *testing.T) {
	p := NewPool(128, Exact)
	require.False(t, p.Crowded())
	for log := range fragment.LogID(100) {
		takeAll(p, Owner{Tenant: "a", Log: log})
	}
	require.True(t, p.Crowded())
	require.Empty(t, takeAll(p, Owner{Tenant: "a", Log: 100}))
	require.Len(t, takeAll(p, Owner{Tenant: "a", Log: 100, Journal: true}), 8)
}

func TestJournalLogsLeaveRoomForOtherTenants(t *testing.T) {
	p := NewPool(128, Exact)
	for log := range fragment.LogID(100) {
		takeAll(p, Owner{Tenant: "a", Log: log, Journal: true})
	}
	require.Len(t, takeAll(p, Owner{Tenant: "b"}), 8)
}

func TestLightOwnersPassABacklog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(32*mib, InOrder)
		bulk := Owner{Tenant: "a", Flow: "bulk"}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		// The backlog arrives while its flow has nothing, and the pool is full.
		all := holding(t, p, 32*mib)
		for range 100 {
			taking(ctx, p.HoldFor(bulk, nil), FreeBytes+mib)
		}
		quiet := taking(ctx, p.HoldFor(Owner{Tenant: "a", Flow: "quiet"}, nil), FreeBytes+2*mib)
		all.Release()
		require.False(t, waits(quiet))
		require.True(t, p.HoldFor(Owner{Tenant: "b", Flow: "bulk"}, nil).TryTake(4*mib))
		require.False(t, p.HoldFor(bulk, nil).TryTake(2*FreeBytes))
	})
}

func TestHeavyFlowIsServedOnceItIsLight(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(16, Exact)
		heavy := takeAll(p, Owner{Tenant: "a", Flow: "bulk"})
		older := taking(t.Context(), p.HoldFor(Owner{Tenant: "a", Flow: "bulk"}, nil), 16)
		newer := taking(t.Context(), p.Hold(nil), 16)
		for _, h := range heavy {
			h.Release()
		}
		require.False(t, waits(older))
		require.True(t, waits(newer))
	})
}

func TestWaiterWhoseRankHasFallenPassesHeavierOnes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(128, Exact)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		brief := p.HoldFor(Owner{Tenant: "a", Flow: "brief"}, nil)
		require.True(t, brief.TryTake(10))
		takeAll(p, Owner{Tenant: "a", Flow: "stuck"})
		stuck := taking(ctx, p.HoldFor(Owner{Tenant: "a", Flow: "stuck"}, nil), 20)
		fallen := taking(ctx, p.HoldFor(Owner{Tenant: "a", Flow: "brief"}, nil), 4)
		require.True(t, waits(fallen))
		brief.Release()
		time.Sleep(stallShort)
		require.False(t, waits(fallen))
		require.True(t, waits(stuck))
	})
}

func TestSmallRequestsStarveNoLargeOne(t *testing.T) {
	for _, bytes := range []int{20, 100, 120, 500} {
		bubble.Test(t, func(t *testing.T) {
			p := NewPool(128, Exact)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			var busy sync.WaitGroup
			defer busy.Wait()
			defer cancel()
			for i := range 200 {
				busy.Go(func() {
					h := p.HoldFor(Owner{Tenant: "a", Flow: strconv.Itoa(i)}, nil)
					for ctx.Err() == nil && h.Take(ctx, 1) == nil {
						time.Sleep(time.Duration(50+i%50) * time.Millisecond)
						h.Release()
					}
				})
			}
			time.Sleep(100 * time.Millisecond)
			require.Equal(t, 120, p.Used())
			began := time.Now()
			require.NoError(t, p.HoldFor(Owner{Tenant: "a", Flow: "large"}, nil).Take(ctx, bytes))
			require.Less(t, time.Since(began), 500*time.Millisecond)
		})
	}
}

func TestLargeRequestKeepsNoSmallOneOutInAnOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := NewPool(128, Exact)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		takeAll(p, Owner{Tenant: "a", Flow: "stuck"})
		brief := p.HoldFor(Owner{Tenant: "a", Flow: "brief"}, nil)
		require.True(t, brief.TryTake(2))
		large := taking(ctx, p.HoldFor(Owner{Tenant: "a", Flow: "large"}, nil), 16)
		require.True(t, p.HoldFor(Owner{Tenant: "a", Flow: "stuck too"}, nil).TryTake(2))
		brief.Release()
		small := p.HoldFor(Owner{Tenant: "a", Flow: "small"}, nil)
		require.False(t, small.TryTake(1), "the large one has its turn")
		time.Sleep(stallShort)
		for range 10 {
			require.True(t, small.TryTake(1))
			small.Release()
			time.Sleep(stallShort)
		}
		require.True(t, waits(large))
	})
}

func TestEveryRequestIsServedAndEverythingComesBack(t *testing.T) {
	for _, policy := range []Policy{Exact, InOrder, SmallFirst} {
		bubble.Test(t, func(t *testing.T) {
			p := NewPool(8*mib, policy)
			random := rand.New(rand.NewPCG(1, uint64(policy)))
			var requests sync.WaitGroup
			for range 300 {
				h := p.HoldFor(Owner{Tenant: strconv.Itoa(random.IntN(3)), Flow: strconv.Itoa(random.IntN(3))}, nil)
				bytes := 1 << (10 + random.IntN(15))
				keeps := time.Duration(random.IntN(50)) * time.Millisecond
				patient := random.IntN(4) > 0
				requests.Go(func() {
					patience := keeps
					if patient {
						patience = time.Minute
					}
					ctx, cancel := context.WithTimeout(t.Context(), patience)
					defer cancel()
					err := h.Take(ctx, bytes)
					if patient && err != nil || p.Used() > p.Size() {
						t.Errorf("policy %d: %d bytes are used: %v", policy, p.Used(), err)
					}
					time.Sleep(keeps)
					h.Release()
				})
				synctest.Wait()
				time.Sleep(time.Millisecond)
			}
			requests.Wait()
			require.Zero(t, p.Used())
			require.Zero(t, p.waiting)
			require.Empty(t, p.tenants)
			require.Empty(t, p.flows)
		})
	}
}
