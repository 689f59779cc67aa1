package gc

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logservice"
)

func cycles(t *testing.T, s *Service, n int) (err error) {
	for range n {
		time.Sleep(interval)
		err = s.inTurn(t.Context(), &Report{}, s.background)
	}
	return err
}

// Each damage to a replacement meets each way to end it, at the same leader and at a new one.
func TestOriginalsOutliveADamagedReplacement(t *testing.T) {
	damages := map[string]func(w *chaintest.World, key string, whole []byte){
		"lost":      func(w *chaintest.World, key string, _ []byte) { w.Mem.Lose(key) },
		"truncated": func(w *chaintest.World, key string, whole []byte) { w.Mem.Put(key, whole[:len(whole)/4]) },
		"flipped": func(w *chaintest.World, key string, whole []byte) {
			b := bytes.Clone(whole)
			b[fragment.HeadLen+110] ^= 1
			w.Mem.Put(key, b)
		},
	}
	for _, replaced := range []string{"fragments", "a pack"} {
		for damage, spoil := range damages {
			for _, end := range []string{"put back", "accepted", "trimmed"} {
				for leader, changes := range map[string]bool{"one leader": false, "new leaders": true} {
					t.Run(strings.Join([]string{replaced, damage, end, leader}, ", "), func(t *testing.T) {
						bubble.Test(t, func(t *testing.T) {
							w, s, a := sealed(t, Config{})
							original := fragment.ChainKey(chaintest.Epoch, 20)
							if replaced == "a pack" {
								require.NoError(t, cycles(t, s, 3))
								original = w.Mem.Keys("packs/")[0]
								w.Trim(a, 15)
							}
							require.NoError(t, cycles(t, s, 1))
							packs := w.Mem.Keys("packs/")
							pack := packs[len(packs)-3] // before the two copies of its index
							whole, _ := w.Mem.Object(pack)
							spoil(w, pack, whole)
							before := w.Mem.Keys("chains/")

							for range 3 {
								if changes {
									s = New(s.cfg)
								}
								err := cycles(t, s, 2)
								require.ErrorAs(t, err, new(*collect.KeptError))
								require.Regexp(t, "data loss: .*"+pack+".*wpd verify", err.Error())
							}
							require.Equal(t, before, w.Mem.Keys("chains/"))
							require.Contains(t, w.Mem.Keys(""), original)
							require.Len(t, w.Mem.Keys(checkpoint.Prefix), 2, "other garbage goes")

							switch end {
							case "put back":
								w.Mem.Put(pack, whole)
							case "accepted":
								w.Must(fsm.NewAcceptLoss(chaintest.Epoch, []fsm.LostObjects{{Key: pack, Count: 1}}, nil))
							case "trimmed":
								w.Trim(a, w.Tail(a))
							}
							require.NoError(t, cycles(t, s, 3))
							require.NotContains(t, w.Mem.Keys(""), original)
							requests := allRequests(w)
							require.NoError(t, cycles(t, s, 10))
							require.Equal(t, requests, allRequests(w), "it rests again")
							if end == "put back" {
								w.RequireWhole()
							}
						})
					})
				}
			}
		}
	}
}

// An operator may put fragments back long after their compaction, so that a recovery finds them.
func TestStrayOutlivesItsLostPack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, _ := sealed(t, Config{})
		key := fragment.ChainKey(chaintest.Epoch, 3)
		stray, _ := w.Mem.Object(key)
		require.NoError(t, cycles(t, s, 3))
		require.True(t, w.Mem.Lose(w.Mem.Keys("packs/")[0]))
		w.Mem.Put(key, stray)
		for range 2 {
			require.ErrorAs(t, s.collect(t.Context(), &Report{}, true), new(*collect.KeptError))
			require.Contains(t, w.Mem.Keys(""), key)
		}
	})
}

func TestUnreadableReplacementIsNoLoss(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, _ := sealed(t, Config{})
		require.NoError(t, cycles(t, s, 1))
		fault := w.Faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: w.Mem.Keys("packs/")[0], Before: blobtest.ErrFault})
		err := cycles(t, s, 2)
		require.ErrorIs(t, err, blobtest.ErrFault)
		require.NotContains(t, err.Error(), "data loss")
		require.Equal(t, 20, fragmentsLeft(w))
		fault.Remove()
		require.NoError(t, cycles(t, s, 1))
		require.Zero(t, fragmentsLeft(w))
	})
}

func TestLostCheckpointIsNoSuccessor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, _ := sealed(t, Config{})
		require.NoError(t, cycles(t, s, 3))
		before := w.Mem.Keys(checkpoint.Prefix)
		w.Faults.Hook(func(_ context.Context, op blobtest.Op) error {
			if op.Kind == blobtest.List && op.Key == checkpoint.Prefix {
				w.Mem.Lose(s.recorded.Key())
			}
			return nil
		})
		require.NoError(t, s.collect(t.Context(), &Report{}, true))
		require.Equal(t, before, w.Mem.Keys(checkpoint.Prefix))
	})
}

func TestKeptGarbageHoldsBackOnlyItsOwnTrash(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, logs := withTrash(t, 2, Config{})
		s.cfg.Space = &diskOfFragments{w: w}
		deleteToTrash(w, logs...)
		purge := func(kept ...fragment.Epoch) int {
			purged, err := s.purgeForRoom(t.Context(), &Report{}, logservice.EmptyingCycle, 1, kept)
			require.NoError(t, err)
			return purged
		}
		require.Zero(t, purge(chaintest.Epoch))
		require.Equal(t, 1, purge(chaintest.Epoch+1))
		require.Equal(t, logs[1:], logsInTrash(s))
	})
}

func TestFullDiskWithKeptGarbageAdvisesNoDeletion(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, _ := sealed(t, Config{})
		require.NoError(t, cycles(t, s, 1))
		require.True(t, w.Mem.Lose(w.Mem.Keys("packs/")[0]))
		s.cfg.Space = &diskOfFragments{w: w, most: 1}
		_, err := s.Collect(t.Context(), logservice.EmptyingCycle)
		require.ErrorIs(t, err, errDiskFull)
		require.ErrorContains(t, err, "wpd verify")
		require.NotContains(t, err.Error(), "trim")
	})
}
