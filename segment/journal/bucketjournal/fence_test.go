package bucketjournal

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

// fenceLater is fence on another goroutine.
func (p *process) fenceLater() (wait func() journal.Held) {
	var held journal.Held
	done := make(chan error, 1)
	go func() {
		var err error
		held, err = p.chainMembers()[0].Fence(p.rig.t.Context(), rigChain.epoch, nil)
		done <- err
	}()
	time.Sleep(time.Millisecond)
	return func() journal.Held {
		require.NoError(p.rig.t, <-done)
		return held
	}
}

func TestFenceStopsTheWriter(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		w := r.start().write()
		w.put(1, 1)
		time.Sleep(time.Second)
		w.requireAnswer(r.start().fence(), 2)
		w.put(1)
		time.Sleep(time.Second)
		w.requireCommitted(2)
		require.ErrorIs(t, w.Status()[0].Err, journal.ErrFenced)
		w.requireAnswer(r.start().fence(), 2)
		require.Equal(t, []uint64{3}, r.fences(0))
	})
}

func TestSealerCreatesStopBeforeItLists(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		w := r.start().write()
		w.put(1)
		sealer := r.start()
		release := sealer.hold(func(q request) bool { return q.is("create", rigKeys.stopKey()) })
		answer := sealer.fenceLater()
		w.put(1)
		w.Uploaded(1)
		w.put(2)
		time.Sleep(time.Second)
		require.Equal(t, []uint64{3}, r.slots(0))
		release()
		w.requireAnswer(answer(), 3)
	})
}

func TestSealerPassesSlotsThatItsListingLacks(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		w := r.start().write()
		w.put(1, 1, 2, 2)
		sealer := r.start()
		sealer.route(func(_ context.Context, q request) error {
			time.Sleep(time.Millisecond)
			if q.is("list", rigKeys.prefix()) {
				*q.keys = []string{rigKeys.key(1)}
				return nil
			}
			return q.do()
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		held, err := sealer.chainMembers()[0].Fence(ctx, rigChain.epoch, nil)
		require.NoError(t, err)
		w.requireAnswer(held, 4)
	})
}

func TestDamageGivesNoIntactAnswer(t *testing.T) {
	flip := func(slot uint64, at int) func(*rig) {
		return func(r *rig) {
			b, _ := r.zones[0].Object(rigKeys.key(slot))
			b[at] ^= 1
			r.zones[0].Put(rigKeys.key(slot), b)
		}
	}
	forge := func(slot uint64, h header, records ...journal.Record) func(*rig) {
		return func(r *rig) {
			r.zones[0].Put(rigKeys.key(slot), slices.Concat(encodeSlot(rigKeys.key(slot), h, records)...))
		}
	}
	for name, c := range map[string]struct {
		damage func(*rig)
		says   string
		last   uint64
	}{
		"missing first slot":     {func(r *rig) { r.lose(0, rigKeys.key(1)) }, "is missing", 0},
		"missing slot":           {func(r *rig) { r.lose(0, rigKeys.key(3)) }, "is missing", 2},
		"corrupt header":         {flip(2, 20), "corrupt header", 1},
		"corrupt last header":    {flip(4, 20), "corrupt header", 3},
		"corrupt version":        {flip(4, 8), "corrupt header", 3},
		"corrupt record":         {flip(4, headerBytes+journal.PrefixBytes), "wrong checksum", 3},
		"empty slot":             {func(r *rig) { r.zones[0].Put(rigKeys.key(2), nil) }, "corrupt header", 1},
		"gap in the records":     {forge(3, header{keep: 1, done: 2, first: 1}, journal.Record{Seq: 4}), "record 4 follows record 2", 2},
		"impossible header":      {forge(5, header{keep: 7, done: 4, first: 1}), "impossible values", 4},
		"header with a far done": {forge(5, header{keep: 1, done: math.MaxInt64, first: 1}), "is missing", 4},
		"deleted slots folder":   {func(r *rig) { r.lose(0, slotsPrefix) }, "no record of the chain", 0},
		"emptied bucket":         {func(r *rig) { r.lose(0, "") }, "was emptied", 0},
		"missing identity":       {func(r *rig) { r.lose(0, IdentityKey) }, "was emptied", 4},
		"corrupt identity":       {func(r *rig) { r.zones[0].Put(IdentityKey, []byte("{")) }, "is corrupt", 4},
		"other identity": {func(r *rig) {
			r.lose(0, IdentityKey)
			r.start()
		}, "has another id", 4},
		"misplaced slot": {func(r *rig) {
			b, _ := r.zones[0].Object(rigKeys.key(2))
			r.zones[0].Put(rigKeys.key(3), b)
		}, "corrupt header", 2},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, 1, func(t *testing.T, r *rig) {
				w := r.start().write()
				w.put(1, 1, 2, 2)
				w.Close()
				sealer := r.start()
				time.Sleep(time.Second) // its first sweep would notice an emptied bucket
				c.damage(r)
				for range 2 { // the first fence must not hide the damage
					held := sealer.fence()
					require.False(t, held.Intact)
					require.Contains(t, held.Damage, c.says)
					require.Contains(t, held.Damage, "zone-0")
					require.Equal(t, c.last, held.Last)
					w.requirePrefix(held)
				}
			})
		})
	}
}

func TestDamageBelowKeepDoesNotCount(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		w := r.start().write()
		w.put(1)
		w.Uploaded(1)
		w.put(2)
		time.Sleep(time.Second)
		r.zones[0].Put(rigKeys.key(1), []byte("stray"))
		r.zones[0].Put(rigKeys.prefix()+"notes.txt", []byte("no slot"))
		w.requireAnswer(r.start().fence(), 2)
	})
}

func TestSealerReadsManySlots(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		const records = 2500
		w := r.start().write()
		w.put(slotRange(1, records+1)...)
		w.requireAnswer(r.start().fence(), records)
	})
}

func TestFailuresAreNoDamage(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		w := r.start().write()
		w.put(1, 1)
		sealer := r.start()
		member := sealer.chainMembers()[0]
		for _, key := range []string{rigKeys.prefix(), rigKeys.key(2), rigKeys.key(1), IdentityKey} {
			sealer.route(func(_ context.Context, q request) error {
				if q.key == key {
					return errInjected
				}
				return q.do()
			})
			_, err := member.Fence(t.Context(), rigChain.epoch, nil)
			require.ErrorIs(t, err, errInjected, key)
			require.NotErrorIs(t, err, journal.ErrDamaged, key)
		}
		sealer.route(nil)
		w.requireAnswer(sealer.fence(), 2)

		newer, _ := r.zones[0].Object(rigKeys.key(1))
		newer[8]++
		le.PutUint32(newer, fragment.Checksum([]byte(rigKeys.key(1)), newer[4:headerBytes]))
		r.zones[0].Put(rigKeys.key(1), newer)
		_, err := member.Fence(t.Context(), rigChain.epoch, nil)
		require.ErrorIs(t, err, errNewer)
		require.NotErrorIs(t, err, journal.ErrDamaged)
	})
}

func TestMemberThatRefusesWritesGivesItsRecords(t *testing.T) {
	withRig(t, 1, func(t *testing.T, r *rig) {
		w := r.start().write()
		w.put(1, 1)
		sealer := r.start()
		sealer.route(func(_ context.Context, q request) error {
			if q.op == "create" {
				return errInjected
			}
			return q.do()
		})
		held, err := journal.Recover(t.Context(), rigChain.epoch, sealer.chainMembers())
		require.ErrorContains(t, err, "it can be read, but not fenced")
		require.ErrorContains(t, err, errInjected.Error())
		require.False(t, held.Intact)
		require.Len(t, held.Records, 2)
	})
}

func TestSealerWaitsForTheMemberThatHasMore(t *testing.T) {
	for _, members := range []int{2, 3} {
		withRig(t, members, func(t *testing.T, r *rig) {
			w := r.start().write()
			w.put(1, 1, 1)
			for zone := 1; zone < members; zone++ {
				r.lose(zone, rigKeys.key(3))
			}
			sealer := r.start()
			sealer.route(slowZone(0, 20*time.Millisecond))
			held, err := journal.RecoverFromBuckets(t.Context(), &journal.Cluster{Buckets: sealer.Set}, rigChain.epoch, rigChain.nonce, r.members)
			require.NoError(t, err)
			w.requireAnswer(held, 3)

			sealer.route(slowZone(0, time.Hour))
			began := time.Now()
			_, err = journal.RecoverFromBuckets(t.Context(), &journal.Cluster{Buckets: sealer.Set}, rigChain.epoch, rigChain.nonce, r.members)
			require.NoError(t, err)
			require.Less(t, time.Since(began), time.Second, "a lost zone hardly delays the seal")
		})
	}
}

func TestAcceptedLossKeepsWhatAnyBucketHas(t *testing.T) {
	identities := func(change func(r *rig, zone int)) func(*rig) {
		return func(r *rig) {
			for zone := range r.zones {
				change(r, zone)
			}
		}
	}
	noIdentities := identities(func(r *rig, zone int) { r.lose(zone, IdentityKey) })
	slots := func(lost ...uint64) func(*rig) {
		return func(r *rig) {
			for zone, n := range lost {
				r.lose(zone, rigKeys.key(n))
			}
		}
	}
	for name, c := range map[string]struct {
		damage func(*rig)
		last   uint64
	}{
		"no identities":      {noIdentities, 6},
		"corrupt identities": {identities(func(r *rig, zone int) { r.zones[zone].Put(IdentityKey, []byte("{")) }), 6},
		"different slots":    {slots(1, 3, 4), 6},
		"the same slot":      {slots(3, 3, 3), 2},
		"slots, identities and URLs": {func(r *rig) {
			slots(2, 3, 4)(r)
			noIdentities(r)
			for i := range r.members {
				r.members[i].URL += "-earlier"
			}
		}, 6},
		"another cluster's": {identities(func(r *rig, zone int) {
			other, _ := r.memberOf(Owner{Cluster: "c2"}).Object(IdentityKey)
			r.zones[zone].Put(IdentityKey, other)
		}), 0},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, 3, func(t *testing.T, r *rig) {
				writer := r.start()
				w := writer.write()
				w.put(1, 1, 1, 2, 2, 2)
				w.Close()
				require.NoError(t, writer.Close(t.Context()))
				c.damage(r)
				sealer := r.open(r.zones, nil, nil)
				require.Equal(t, c.last == 0, sealer.Check(t.Context(), rigOwner) != nil)
				for range 2 { // the second time, the empty buckets are new members
					for _, buckets := range []journal.Buckets{Unfenced(sealer.Set), sealer.Set} {
						held, err := journal.RecoverFromBuckets(t.Context(), &journal.Cluster{Buckets: buckets}, rigChain.epoch, rigChain.nonce, r.members)
						require.ErrorContains(t, err, "has 0 intact journals")
						if name == "corrupt identities" {
							require.ErrorContains(t, err, "whose id was "+r.members[0].ID)
						}
						require.False(t, held.Intact)
						require.Equal(t, c.last, held.Last)
						w.requirePrefix(held)
					}
					require.Equal(t, c.last == 0, sealer.Claim(t.Context()) != nil)
				}
			})
		})
	}
}

func TestSealerTakesWhatOnlyADamagedMemberHas(t *testing.T) {
	for _, lost := range []string{IdentityKey, rigKeys.key(2)} {
		withRig(t, 2, func(t *testing.T, r *rig) {
			w := r.start().write()
			w.put(1, 1, 1)
			r.lose(0, lost)
			r.lose(1, rigKeys.key(3))
			cluster := &journal.Cluster{Buckets: r.start().Set}
			held, err := journal.RecoverFromBuckets(t.Context(), cluster, rigChain.epoch, rigChain.nonce, r.members)
			require.NoError(t, err)
			w.requireAnswer(held, 3)
		})
	}
}
