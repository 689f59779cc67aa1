package bucketjournal

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/segment/journal"
)

func TestWriterSweepsItsOwnChainWithoutAFence(t *testing.T) {
	for name, sweep := range map[string]func(*process){
		"after the seal": (*process).seal,
		"when it closes": func(p *process) {
			p.isSealed.Store(true)
			require.NoError(p.rig.t, p.Close(context.Background()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, 2, func(t *testing.T, r *rig) {
				p := r.start()
				w := p.write()
				w.put(1, 1, 2)
				w.Close()
				sweep(p)
				for _, zone := range r.zones {
					require.Equal(t, []string{IdentityKey}, zone.Keys(""))
				}
			})
		})
	}
}

func TestSweepKeepsAPausedWriterFenced(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		p := r.start()
		w := p.write()
		w.put(1, 1)
		resume := p.hold(anyRequest)
		w.put(1)
		r.start().seal()
		require.Equal(t, []string{IdentityKey, rigKeys.key(3), rigKeys.stopKey()}, r.zones[0].Keys(""))
		resume()
		w.requireCommitted(2)
		require.ErrorIs(t, w.Status()[0].Err, journal.ErrFenced)
	})
}

func TestWriterSweepsWhatItCreatedAfterAnotherSweep(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		p := r.start()
		w := p.write()
		w.send(1, fullBody) // it widens the window
		time.Sleep(time.Second)
		delays := map[string]time.Duration{rigKeys.key(2): 3 * time.Second, rigKeys.key(3): 2 * time.Second}
		p.route(func(_ context.Context, q request) error {
			if q.op == "create" {
				time.Sleep(delays[q.key])
			}
			return q.do()
		})
		w.send(1, fullBody)
		w.send(1, fullBody)
		r.start().seal()
		time.Sleep(time.Minute)
		p.route(nil)
		require.Equal(t, []uint64{2, 3}, r.slots(0), "a slot has landed after the fence")
		p.seal()
		require.Equal(t, []string{IdentityKey, rigKeys.key(2), rigKeys.stopKey()}, r.zones[0].Keys(""))
	})
}

func TestSweepWaitsForTheCommittedSeal(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		w := r.start().write()
		w.put(1, 1)
		sealer := r.start()
		w.requireAnswer(sealer.fence(), 2)
		time.Sleep(2 * sweepEvery)
		w.requireAnswer(r.start().fence(), 2)

		sealer.isSealed.Store(true)
		time.Sleep(sweepEvery + time.Second)
		require.Equal(t, []string{IdentityKey, rigKeys.key(3), rigKeys.stopKey()}, r.zones[0].Keys(""))
	})
}

func TestTwoSweepsAtOnce(t *testing.T) {
	for lag := range 12 {
		withRig(t, 1, func(t *testing.T, r *rig) {
			w := r.start().write()
			w.put(1, 1, 2, 2)
			sweepers := []*process{r.start(), r.start()}
			time.Sleep(time.Second)
			for _, p := range sweepers {
				p.route(func(_ context.Context, q request) error {
					time.Sleep(10 * time.Millisecond)
					return q.do()
				})
				p.isSealed.Store(true)
				p.SweepSoon()
				time.Sleep(time.Duration(10*lag+1) * time.Millisecond)
			}
			time.Sleep(time.Minute)
			require.Equal(t, []string{IdentityKey, rigKeys.key(5), rigKeys.stopKey()}, r.zones[0].Keys(""), "lag %d", lag)
		})
	}
}

func TestFailedSweepIsRepeated(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		r.start().write().put(1, 1)
		p := r.start()
		p.route(func(_ context.Context, q request) error {
			if q.op == "delete" && strings.HasPrefix(q.key, slotsPrefix) {
				return errInjected
			}
			return q.do()
		})
		p.seal()
		time.Sleep(time.Minute)
		require.True(t, r.has(0, rigKeys.markerKey()))
		require.EqualValues(t, 1, p.warnings.Load())
		p.route(nil)
		time.Sleep(2 * sweepRetry)
		require.Equal(t, []string{IdentityKey, rigKeys.key(3), rigKeys.stopKey()}, r.zones[0].Keys(""))
	})
}

func TestSweepLeavesAnotherClustersChain(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		former := r.start()
		time.Sleep(time.Second)
		r.lose(0, "")
		other := r.open(r.zones, nil, nil)
		require.NoError(t, other.join(Owner{Cluster: "c2", Bucket: "s3://other"}))
		r.members[0] = other.Status()[0].JournalBucket
		w := other.write()
		w.put(1)
		before := r.zones[0].Keys("")
		former.seal()
		time.Sleep(2 * sweepEvery)
		require.Equal(t, before, r.zones[0].Keys(""))
		require.ErrorContains(t, former.Status()[0].Err, "belongs to cluster c2")
		w.put(1)
		w.requireCommitted(2)
	})
}

func TestCloseDoesNotWaitForAHangingBucket(t *testing.T) {
	withRig(t, 3, func(t *testing.T, r *rig) {
		p := r.start()
		w := p.write()
		w.put(1)
		release := p.hold(func(q request) bool { return q.zone == 0 })
		w.put(1)
		w.Close()
		p.isSealed.Store(true)
		began := time.Now()
		require.NoError(t, p.Close(t.Context()))
		require.LessOrEqual(t, time.Since(began), lastSweepMax)
		release()
		require.True(t, r.has(0, rigKeys.markerKey()))
		require.Equal(t, []string{IdentityKey}, r.zones[1].Keys(""))
		r.start().seal()
		require.Equal(t, []string{IdentityKey, rigKeys.key(2), rigKeys.stopKey()}, r.zones[0].Keys(""))
	})
}

func TestSlotThatArrivesAfterTheSweepIsDeleted(t *testing.T) {
	for _, fenced := range []bool{false, true} {
		withRig(t, 1, func(t *testing.T, r *rig) {
			p := r.start()
			w := p.write()
			w.put(1, 1)
			key := chainSlots{name: rigChain}.key(1)
			late, _, err := r.zones[0].ReadRange(t.Context(), key, 0, 1<<20)
			require.NoError(t, err)
			time.Sleep(2 * sweepEvery)
			require.True(t, r.has(0, key), "the chain is open")
			if fenced {
				r.start().fence()
			}
			w.Close()
			p.seal()
			swept := r.zones[0].Keys("")
			require.NoError(t, r.zones[0].Create(t.Context(), key, [][]byte{late}))
			time.Sleep(straySweepEvery)
			require.Equal(t, swept, r.zones[0].Keys(""))
		})
	}
}
