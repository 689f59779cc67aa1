package testcluster

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/testcluster/decoder"
)

// collected returns a node whose first chain is sealed, compacted and collected, and whose
// second chain is open and uncompacted. Log b is trimmed, and log c is deleted.
func collected(t *testing.T) (*Cluster, *blobtest.Mem, *Ledger) {
	mem, l := blobtest.NewMem(), NewLedger(1, nil)
	c := New(t, 1, WithStore(mem), WithConfig(func(_ int, c *node.Config) {
		c.Log.CutFragments, c.GC.Interval = 8, 10*time.Second
	}))
	load := Load{Ledger: l, Logs: []string{"a", "b"}, Named: 1, Trim: true, Rounds: 20}
	require.NoError(t, load.Run(t.Context(), c.Client()))
	require.NoError(t, Load{Ledger: NewLedger(2, nil), Logs: []string{"c"}, Named: 1, Rounds: 2}.Run(t.Context(), c.Client()))
	require.NoError(t, c.Client().Delete(t.Context(), "c"))
	_, err := c.Client().PurgeTrash(t.Context(), "c", 0)
	require.NoError(t, err)
	c.Kill(0)
	c.Start(0)
	c.Await("the collection of the first chain", func() bool { return len(mem.Keys(fragment.ChainPrefix(1))) == 2 })
	load.Life, load.Trim = 1, false
	require.NoError(t, load.Run(t.Context(), c.Client()))
	c.Await("the commit of the second chain's cuts", func() (committed bool) {
		synctest.Wait() // a cut that is due has stored its index
		node.MemberOf(c.Node(0).Node()).View(func(s *fsm.State) {
			chain, _ := s.Chain(2)
			committed = len(chain.Cuts) == len(mem.Keys(fragment.IndexPrefix(2)))
		})
		return committed
	})
	require.NotEmpty(t, mem.Keys(fragment.PacksPrefix()))
	return c, mem, l
}

// TestDeleteCheck: the check objects to the delete of any object that a collection has left, and
// to that of a compacted fragment whose entries are in no pack.
func TestDeleteCheck(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, mem, _ := collected(t)
		objection := func(bucket *blobtest.Mem, key string) (why string) {
			require.NoError(t, newDeleteCheck(bucket, deleteCheckConfig{
				States:    c.states,
				Needed:    func(err error) { why = err.Error() },
				Unchecked: func(err error) { t.Error(err) },
			}).Delete(t.Context(), key))
			return why
		}
		var all []string
		for _, key := range mem.Keys("") {
			why := objection(mem.Clone(), key)
			require.NotEmpty(t, why, key)
			all = append(all, why)
		}
		for _, want := range []string{
			"never deleted", "two newest checkpoints", "an opening, a gap or a seal", "in no compacted cut", "the index of a cut", "points into it",
		} {
			require.Contains(t, strings.Join(all, "\n"), want)
		}

		later := mem.Keys(fragment.ChainPrefix(2))
		body, _ := mem.Object(later[len(later)/2])
		bucket := mem.Clone()
		bucket.Put(fragment.ChainKey(1, 1), body)
		require.Contains(t, objection(bucket, fragment.ChainKey(1, 1)), "no index has another place for its entries")
	})
}

// TestClusterChecksDeletes: a node that deletes a seal fails the test.
func TestClusterChecksDeletes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		err := Run("it", func(t TB) {
			c := New(t, 1)
			require.NoError(t, Load{Ledger: NewLedger(1, nil), Logs: []string{"a"}, Named: 1, Rounds: 1}.Run(t.Context(), c.Client()))
			c.Kill(0)
			c.Start(0)
			require.NoError(t, c.Node(0).Faults.Delete(t.Context(), fragment.ChainKey(1, c.awaitSeal(1))))
		})
		require.ErrorContains(t, err, "was deleted, but according to the current metadata")
	})
}

// awaitSeal waits until a chain is sealed, and returns the number of its seal.
func (c *Cluster) awaitSeal(e fragment.Epoch) (at uint64) {
	c.Await("the seal", func() bool {
		c.states(func(s *fsm.State) {
			if chain, ok := s.Chain(e); ok {
				at = max(at, chain.Seal.At)
			}
		})
		return at > 0
	})
	return at
}

// TestSecondReadsCollected: the second decoder reads a collected bucket. It survives the loss of
// one checkpoint or one copy of an index, ignores dead keys, and reports any other loss.
func TestSecondReadsCollected(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, mem, l := collected(t)
		c.Kill(0)
		read := func(damage func(*blobtest.Mem)) error {
			bucket := mem.Clone()
			damage(bucket)
			all, err := ReadSecond(context.Background(), blobstore.New(bucket, blobstore.Options{}), []string{"a", "b", "c"}, l)
			if err != nil {
				return err
			}
			require.Greater(t, int(all[1].First), 1, "b is trimmed")
			require.Empty(t, all[2].Entries, "c is deleted")
			return Check(l, all, Expect{AcknowledgedMin: 100}).Err()
		}
		lose := func(keys ...string) func(*blobtest.Mem) {
			return func(m *blobtest.Mem) {
				for _, key := range keys {
					require.True(t, m.Lose(key))
				}
			}
		}
		packs, parts := mem.Keys(fragment.PacksPrefix()), mem.Keys("checkpoint-parts/")
		require.Len(t, packs, 3, "a pack and two copies of its index")
		require.Len(t, parts, 2)

		require.NoError(t, read(lose()))
		require.NoError(t, read(lose(packs[1])))
		require.NoError(t, read(lose(parts[1])))
		require.NoError(t, read(func(m *blobtest.Mem) { m.Put(fragment.ChainKey(1, 1), []byte("anything")) }))
		require.ErrorContains(t, read(lose(packs[0])), packs[0])
		require.ErrorContains(t, read(lose(packs[1:]...)), packs[2])
		require.ErrorIs(t, read(lose(parts...)), decoder.ErrDamaged)
		require.ErrorContains(t, read(lose(mem.Keys("checkpoints/")...)), "the guard")
		require.ErrorIs(t, read(lose(mem.Keys(fragment.ChainPrefix(1))[1])), decoder.ErrDamaged, "the seal")
	})
}
