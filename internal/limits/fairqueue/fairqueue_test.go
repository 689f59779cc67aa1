package fairqueue

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

type demand struct {
	flow    Flow
	amount  int64
	callers int
}

// served lets callers ask without a pause for a resource that serves 1,000 units a second, and returns the share of each demand.
func served(t *testing.T, demands ...demand) []float64 {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	q := New(1)
	got := make([]float64, len(demands))
	var total float64
	var wg sync.WaitGroup
	for i, d := range demands {
		for range d.callers {
			wg.Go(func() {
				for ctx.Err() == nil && q.Acquire(ctx, d.flow, d.amount) == nil {
					got[i] += float64(d.amount) // the limit admits one caller at a time
					total += float64(d.amount)
					time.AfterFunc(time.Duration(d.amount)*time.Millisecond, func() { q.Release(d.amount) })
				}
			})
		}
	}
	wg.Wait()
	time.Sleep(time.Second)
	for i := range got {
		got[i] /= total
	}
	return got
}

func TestShares(t *testing.T) {
	for name, c := range map[string]struct {
		demands []demand
		want    []float64
	}{
		"flows share whatever their amounts and callers": {
			[]demand{{Flow{ID: 1}, 100, 20}, {Flow{ID: 2}, 7, 1}},
			[]float64{0.5, 0.5},
		},
		"tenants share whatever their flows": {
			[]demand{{Flow{Tenant: "a", ID: 1}, 10, 2}, {Flow{Tenant: "a", ID: 2}, 30, 2}, {Flow{Tenant: "b"}, 50, 1}},
			[]float64{0.25, 0.25, 0.5},
		},
		"a tenant that yields keeps its floor": {
			[]demand{{Flow{Tenant: "a"}, 10, 5}, {Flow{Tenant: "b", Yield: 4}, 50, 5}},
			[]float64{0.8, 0.2},
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { require.InDeltaSlice(t, c.want, served(t, c.demands...), 0.06) })
		})
	}
}

func TestSmallRequestPassesBacklog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		q := New(100)
		require.True(t, q.TryAcquire(90))
		var wg sync.WaitGroup
		for id := range uint64(10) {
			wg.Go(func() { require.ErrorIs(t, q.Acquire(ctx, Flow{ID: id}, 50), context.Canceled) })
		}
		synctest.Wait()
		require.False(t, q.TryAcquire(1))
		require.NoError(t, q.Acquire(ctx, Flow{ID: 10}, 1))
		require.NoError(t, q.Acquire(ctx, Flow{Tenant: "other"}, 1))
		used, waiting := q.Usage()
		require.Equal(t, []int64{92, 500}, []int64{used, waiting})
		cancel()
		wg.Wait()
	})
}

func TestFlowKeepsItsOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		q := New(1)
		q.Take(1)
		amounts := []int64{50, 1, 20, 1}
		granted := make(chan int64, len(amounts))
		for _, amount := range amounts {
			go func() {
				require.NoError(t, q.Acquire(t.Context(), Flow{}, amount))
				granted <- amount
				q.Release(amount)
			}()
			synctest.Wait()
		}
		q.Release(1)
		for _, want := range amounts {
			require.Equal(t, want, <-granted)
		}
	})
}

// Callers give up at random moments while the limit changes.
func TestEverythingComesBack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		q := New(100)
		var wg sync.WaitGroup
		for seed := range uint64(50) {
			wg.Go(func() {
				rnd := rand.New(rand.NewPCG(seed, 0))
				for range 100 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(rnd.IntN(50))*time.Millisecond)
					amount := rnd.Int64N(150)
					if q.Acquire(ctx, Flow{Tenant: string(rune('a' + rnd.IntN(3))), ID: rnd.Uint64N(4)}, amount) == nil {
						time.Sleep(time.Duration(rnd.IntN(5)) * time.Millisecond)
						q.SetLimit(rnd.Int64N(200))
						q.Release(amount)
					}
					cancel()
				}
			})
		}
		wg.Wait()
		used, waiting := q.Usage()
		require.Zero(t, used)
		require.Zero(t, waiting)
		require.Empty(t, q.tenants)
	})
}

// However many equal flows wait, a small request waits only for the one that is being served.
func TestSmallRequestPassesEqualFlows(t *testing.T) {
	const large = 1000
	for name, flowOf := range map[string]func(i int) Flow{
		"flows":   func(i int) Flow { return Flow{ID: uint64(i)} },
		"tenants": func(i int) Flow { return Flow{Tenant: string(rune('a' + i))} },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				q := New(1)
				use := func(ctx context.Context, f Flow, amount int64) error {
					err := q.Acquire(ctx, f, amount)
					if err == nil {
						time.Sleep(time.Duration(amount) * time.Millisecond)
						q.Release(amount)
					}
					return err
				}
				ctx, cancel := context.WithCancel(t.Context())
				var wg sync.WaitGroup
				defer wg.Wait()
				defer cancel()
				for i := range 16 {
					wg.Go(func() {
						for ctx.Err() == nil {
							_ = use(ctx, flowOf(i+1), large) // fails only when ctx ends
						}
					})
				}
				for range 50 {
					time.Sleep(700 * time.Millisecond)
					start := time.Now()
					require.NoError(t, use(ctx, flowOf(0), 1))
					require.LessOrEqual(t, time.Since(start), (large+1)*time.Millisecond)
				}
			})
		})
	}
}
