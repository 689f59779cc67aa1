package wal_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal"
)

// readDelay is what each read of an entities' store takes, so that fake time counts round trips.
const readDelay = 30 * time.Millisecond

// entities is a node with many short logs, each of which has an entry in every round of appends.
type entities struct {
	t      *testing.T
	world  *testcluster.World
	p      *testcluster.Proc
	logs   int
	rounds int
}

func newEntities(t *testing.T, logs int, c wal.Config) *entities {
	e := &entities{t: t, logs: logs, world: &testcluster.World{Raw: blobtest.NewMem(), Config: node.Config{Stateless: true, Log: c.Settings, Jobs: jobs.Held()}}}
	e.restart()
	t.Cleanup(func() { require.NoError(t, e.p.Stop()) })
	return e
}

func (e *entities) restart() {
	if e.p != nil {
		require.NoError(e.t, e.p.Stop())
	}
	p, err := e.world.Start(e.t.Context())
	require.NoError(e.t, err)
	e.p = p
}

func (e *entities) appendRounds(n, entryBytes int) {
	for range n {
		e.rounds++
		var appends sync.WaitGroup
		for i := range e.logs {
			appends.Go(func() {
				_, err := e.p.Client().AppendIf(e.t.Context(), fmt.Sprint(i), wpd.Conditional{
					Entries: []wpd.Entry{{Data: make([]byte, entryBytes)}}, IfTail: wpd.LSN(e.rounds), ID: fmt.Sprint(e.rounds), Create: &wpd.LogConfig{},
				})
				assert.NoError(e.t, err)
			})
		}
		appends.Wait()
	}
}

// roundTrips reads a whole log, without a confirmation unless opts ask for one. It is safe for concurrent use.
func (e *entities) roundTrips(i int, opts ...wpd.ReadOption) float64 {
	began := time.Now()
	log, err := e.p.Client().Log(e.t.Context(), fmt.Sprint(i))
	if !assert.NoError(e.t, err) {
		return 0
	}
	entries := 0
	for _, err := range log.Read(e.t.Context(), wpd.From(1), append([]wpd.ReadOption{wpd.AllowStale()}, opts...)...) {
		assert.NoError(e.t, err)
		entries++
	}
	assert.Equal(e.t, e.rounds, entries)
	return float64(time.Since(began)) / float64(readDelay)
}

func TestShortReadMakesItsRequestsAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newEntities(t, 1, wal.Config{CutFragments: 2})
		for range 3 {
			e.appendRounds(7, 100)
			e.restart()
		}
		e.p.Faults.Add(blobtest.Fault{Kind: blobtest.Read, Delay: readDelay})
		trips := e.roundTrips(0)
		require.GreaterOrEqual(t, trips, 2.0)
		require.LessOrEqual(t, trips, 4.0, "the tail, all indexes, the first slice, and the others")
		require.Equal(t, e.roundTrips(0)+1, e.roundTrips(0, wpd.Linearizable()), "a confirmation takes one more")
	})
}

// Fifty unrelated reads a second meet in one pack. They neither wait for each other, nor fetch what lies between their slices.
func TestSteadyShortReadsStayApart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const logs, rounds, entryBytes = 300, 3, 1000
		e := newEntities(t, logs, wal.Config{})
		for range rounds { // a pack on each chain
			e.appendRounds(1, entryBytes)
			e.restart()
		}
		_, err := e.p.Client().RunGC(t.Context())
		require.NoError(t, err)
		e.roundTrips(0) // for the indexes
		e.p.Faults.Add(blobtest.Fault{Kind: blobtest.Read, Delay: readDelay})
		var fetched atomic.Int64
		e.p.Faults.Hook(func(_ context.Context, op blobtest.Op) error {
			if op.Kind == blobtest.Read && strings.HasPrefix(op.Key, "packs/") {
				fetched.Add(op.Length)
			}
			return nil
		})
		alone := e.roundTrips(1)
		require.Positive(t, alone)

		const reads = 200
		var reading sync.WaitGroup
		for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(logs)[:reads] {
			reading.Go(func() { assert.LessOrEqual(t, e.roundTrips(i), alone+0.5, "log %d", i) })
			time.Sleep(20 * time.Millisecond)
		}
		reading.Wait()
		require.Less(t, fetched.Load(), int64(3*reads*rounds*entryBytes))
	})
}
