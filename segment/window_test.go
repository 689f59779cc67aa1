package segment

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// late is a store that takes a while for each create, and keeps nothing.
type late struct {
	instant
	took map[string]time.Duration // by key
}

func (s late) Create(_ context.Context, key string, _ ...[]byte) error {
	time.Sleep(s.took[key])
	return nil
}

// freed gives one place back when it is settled.
type freed chan struct{}

func (f freed) Settled(error) { <-f }

// One producer at full speed has 64 batches in flight, which is no more than what
// the window holds. A store with latency still has as many creates in flight as the
// window allows: no fragment waits for batches that can't come.
func TestWindowIsUsed(t *testing.T) {
	const fragments = 200
	for name, jitter := range map[string]time.Duration{"always the same": 0, "more or less": 20 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(1, 2))
				s := late{took: make(map[string]time.Duration)}
				// Fragment n may start once 1..n-window are durable, see Chain.Window.
				var durable [fragments + 1]time.Duration // all up to n, since the start
				for n := range durable[1:] {
					took := 40*time.Millisecond + time.Duration((2*rnd.Float64()-1)*float64(jitter))
					s.took[chainKey(uint64(n+1))] = took
					start := durable[max(0, n+1-int(testChain.Window))]
					durable[n+1] = max(durable[n], start+took)
				}
				w, err := Create(t.Context(), s, testChain, Options{})
				require.NoError(t, err)
				batch := makeBatch(1, 1, 1, 1, 15, 64<<10) // as package wpd makes them of such entries
				inFlight, start := make(freed, fragment.InFlightMax), time.Now()
				for range fragments * (fragment.FragmentBytes / batch.Len()) {
					inFlight <- struct{}{}
					require.NoError(t, w.Reserve(t.Context(), fairqueue.Flow{}, batch.Len()))
					_, err := w.Append(single(1, batch, 5*batch.Len(), inFlight))
					require.NoError(t, err)
				}
				require.NoError(t, w.Flush(t.Context()))
				took, least := time.Since(start), durable[fragments]
				t.Logf("%d fragments in %v; the window allows %v", w.Durable(), took, least)
				require.LessOrEqual(t, w.Durable(), uint64(fragments), "they are not full")
				require.LessOrEqual(t, took, least*102/100)
				require.NoError(t, w.Close(t.Context()))
			})
		})
	}
}

// While the store is slow, small appends get no more creates than PartialMax. Full fragments use the rest of the window.
func TestPartialMax(t *testing.T) {
	for partialMax, want := range map[int]int{0: 8, 3: 3} {
		bubble.Test(t, func(t *testing.T) {
			s := newStore()
			w := create(t, s, Options{PartialMax: partialMax, FragmentBytes: 64 << 10})
			s.Add(blobtest.Fault{Kind: blobtest.Create, Delay: time.Minute})
			inFlight := func() int {
				time.Sleep(time.Second)
				w.mu.Lock()
				defer w.mu.Unlock()
				return w.inFlight
			}
			a := newAppender(t, w)
			trickle := func() {
				for range 10 {
					a.add(1, 50)
					time.Sleep(time.Second)
				}
			}
			trickle()
			require.Equal(t, want, inFlight())
			for range 10 {
				a.add(1, 40<<10)
			}
			require.EqualValues(t, testChain.Window, inFlight())
			last, _ := a.add(1, 50)
			require.NoError(t, last.wait(), "it is sent without a flush")
			require.Zero(t, w.partial)
			require.NoError(t, w.Close(t.Context()))
		})
	}
}
