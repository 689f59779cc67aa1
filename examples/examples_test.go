package examples_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/examples/consumer"
	"github.com/wpd-io/wpd/examples/kvstore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func newLog(t *testing.T) *wpd.Log {
	n, err := node.Open(t.Context(), node.Config{Bucket: "mem://"})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	log, err := n.Client().Create(t.Context(), "example", wpd.LogConfig{})
	require.NoError(t, err)
	return log
}

func TestKVStoreLosesNoUpdate(t *testing.T) {
	ctx, log := t.Context(), newLog(t)
	open := func() *kvstore.Store {
		store, err := kvstore.Open(ctx, log)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, store.Close()) })
		return store
	}
	var all sync.WaitGroup
	for range 3 {
		store := open()
		all.Go(func() {
			for range 3 {
				assert.NoError(t, store.Update(ctx, "k", func(old string) string { return old + "x" }))
			}
		})
	}
	all.Wait()
	value, err := open().Get(ctx, "k")
	require.NoError(t, err)
	require.Equal(t, "xxxxxxxxx", value)
}

func TestKVStoreIsCompacted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		n, err := node.Open(ctx, node.Config{Bucket: "mem://"})
		require.NoError(t, err)
		defer n.Close()
		log, err := n.Client().Create(ctx, "store", kvstore.Config)
		require.NoError(t, err)
		store, err := kvstore.Open(ctx, log)
		require.NoError(t, err)
		defer store.Close()
		for _, key := range []string{"kept", "deleted", "kept"} {
			require.NoError(t, store.Update(ctx, key, func(old string) string { return old + "x" }))
		}
		require.NoError(t, store.Delete(ctx, "deleted"))
		report, err := n.Client().RunGC(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 2, report.RemovedEntries)

		fresh, err := kvstore.Open(ctx, log)
		require.NoError(t, err)
		defer fresh.Close()
		for _, s := range []*kvstore.Store{store, fresh} {
			for key, want := range map[string]string{"kept": "xx", "deleted": ""} {
				value, err := s.Get(ctx, key)
				require.NoError(t, err)
				require.Equal(t, want, value)
			}
		}
	})
}

func TestKVStoreAfterMarkerAndExpiredTombstone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		n, err := node.Open(ctx, node.Config{Bucket: "mem://"})
		require.NoError(t, err)
		defer n.Close()
		config := kvstore.Config
		config.Compaction.TombstoneAge = time.Millisecond
		log, err := n.Client().Create(ctx, "store", config)
		require.NoError(t, err)
		store, err := kvstore.Open(ctx, log)
		require.NoError(t, err)
		defer store.Close()
		_, err = n.Client().AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{{Log: log, Entries: []wpd.Entry{wpd.Keyed([]byte("k"), []byte("x"))}}}})
		require.NoError(t, err)
		tries := 0
		require.NoError(t, store.Update(ctx, "k", func(old string) string {
			tries++
			require.Less(t, tries, 10)
			return old + "x"
		}))

		require.NoError(t, errors.Join(store.Delete(ctx, "k"), store.Delete(ctx, "last")))
		for range 2 {
			report, err := n.Client().RunGC(ctx)
			require.NoError(t, err)
			require.NotZero(t, report.RemovedEntries)
			time.Sleep(time.Second)
		}
		value, err := store.Get(ctx, "k")
		require.NoError(t, err)
		require.Empty(t, value)
	})
}

func TestConsumerGoesOnWhereItFailed(t *testing.T) {
	ctx, log := t.Context(), newLog(t)
	writer, err := log.Writer(ctx)
	require.NoError(t, err)
	for _, data := range []string{"a", "b", "c"} {
		_, err := writer.Append(ctx, []byte(data))
		require.NoError(t, err)
	}
	require.NoError(t, writer.Close())

	seen, failure := "", errors.New("failure")
	for _, last := range []string{"b", "c"} {
		require.ErrorIs(t, consumer.Run(ctx, log, "mailer", func(e wpd.Entry) error {
			if seen += string(e.Data); string(e.Data) == last {
				return failure
			}
			return nil
		}), failure)
	}
	require.Equal(t, "abbc", seen)
}
