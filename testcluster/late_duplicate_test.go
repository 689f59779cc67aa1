package testcluster

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// remembering is a store that keeps a copy of every object that it has ever had.
type remembering struct {
	*blobtest.Mem
	mu   sync.Mutex
	ever map[string][]byte
}

func (r *remembering) Create(ctx context.Context, key string, parts [][]byte) error {
	if err := r.Mem.Create(ctx, key, parts); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ever[key] = bytes.Join(parts, nil)
	return nil
}

// deleted yields the objects that the store no longer has.
func (r *remembering) deleted() iter.Seq2[string, []byte] {
	r.mu.Lock()
	ever := maps.Clone(r.ever)
	r.mu.Unlock()
	return func(yield func(string, []byte) bool) {
		for _, key := range slices.Sorted(maps.Keys(ever)) {
			if _, there := r.Object(key); !there && !yield(key, ever[key]) {
				return
			}
		}
	}
}

// TestLateDuplicatesAfterCollection: the loser of a hedged create may be stored after its object was collected. So
// every deleted object comes back here, each alone and then all together. The logs read as before, and collection
// deletes the objects again.
func TestLateDuplicatesAfterCollection(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		store := &remembering{Mem: blobtest.NewMem(), ever: make(map[string][]byte)}
		c := New(t, 3, WithStore(store), WithConfig(func(_ int, c *node.Config) {
			c.Log.CutFragments = 4
			c.GC.Interval = -1
		}))
		ledger, logs := NewLedger(1, nil), []string{"a", "b"}
		collect := func() {
			_, err := c.Client().RunGC(t.Context())
			require.NoError(t, err)
		}
		for life := range 3 {
			load := Load{Ledger: ledger, Logs: logs, Anonymous: 1, Rounds: 8, Life: life}
			require.NoError(t, load.Run(t.Context(), c.Client()))
			log, err := c.Client().Log(t.Context(), "a")
			require.NoError(t, err)
			_, err = log.Hold(t.Context(), fmt.Sprint("hold", life), 1)
			require.NoError(t, err)
			c.Await("an interim checkpoint", func() bool { return len(store.Keys(checkpoint.InterimPrefix+checkpoint.Prefix)) > 0 })
			writer := c.Writer("a")
			c.Kill(writer)
			c.Start(writer)
			c.AwaitReady()
			collect()
		}
		collect() // the last interim checkpoint is now older than the collection point
		require.NoError(t, Load{Ledger: ledger, Logs: logs, Anonymous: 1, Rounds: 2, Life: 3}.Run(t.Context(), c.Client()))

		late := maps.Collect(store.deleted())
		require.Greater(t, len(late), 30)
		for key, body := range late {
			one := store.Clone()
			one.Put(key, body)
			all, err := ReadBucket(t.Context(), blobstore.New(one, blobstore.Options{}), logs, ledger)
			require.NoError(t, err, key)
			require.NoError(t, Check(ledger, all, Expect{}).Err(), key)
		}

		for key, body := range late {
			store.Put(key, body)
		}
		_, err := c.Audit(t.Context(), ledger, Expect{AcknowledgedMin: 20})
		require.NoError(t, err)
		collect()
		for key := range late {
			_, there := store.Object(key)
			require.False(t, there, "%s was not collected again", key)
		}
	})
}
