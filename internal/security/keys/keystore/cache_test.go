package keystore

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// metadata is a node's view of the cluster.
type metadata struct {
	mu      sync.Mutex
	used    map[keys.ID]bool
	applied uint64
	cutOff  bool

	attached map[keys.ID]bool
}

func (m *metadata) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.applied++
	f()
}

func (m *metadata) Confirm(ctx context.Context) error {
	m.mu.Lock()
	cutOff := m.cutOff
	m.mu.Unlock()
	if cutOff {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (m *metadata) Applied() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.applied
}

func (m *metadata) Used(among []keys.ID) map[keys.ID]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	used := make(map[keys.ID]bool)
	for _, id := range among {
		used[id] = m.used[id]
	}
	return used
}

func (*metadata) Confirmed() time.Time { return time.Time{} }

func (m *metadata) Wanted(most int) map[keys.ID]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.used) > most {
		return maps.Clone(m.attached)
	}
	return maps.Clone(m.used)
}

// cacheWorld is a node with a cache, and another node that creates and erases keys.
type cacheWorld struct {
	*place
	*Cache
	other *Store
	meta  *metadata
	ids   []keys.ID
}

func newCacheWorld(t *testing.T, logs int) *cacheWorld { return newCacheWorldKeeping(t, logs, keptMax) }

func newCacheWorldKeeping(t *testing.T, logs, keep int) *cacheWorld {
	w := &cacheWorld{place: newPlace(), meta: &metadata{used: make(map[keys.ID]bool)}}
	w.Cache = NewCache(w.open(t, master(1)), slog.New(slog.DiscardHandler))
	w.keep = keep
	w.other = must(Open(t.Context(), blobstore.New(w.Mem, blobstore.Options{}), master(1))) // without faults
	for i := range logs {
		w.ids = append(w.ids, create(t, w.other, fmt.Sprint(i)).ID())
		w.meta.used[w.ids[i]] = true
	}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { w.Run(t.Context(), w.meta) })
	time.Sleep(prefetchEvery / 2)
	return w
}

func (w *cacheWorld) requireCounts(t *testing.T, held, lacking int) {
	t.Helper()
	h, l := w.Counts()
	require.Equal(t, [2]int{held, lacking}, [2]int{h, l})
}

func TestCacheHoldsAllKeysThroughAnOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newCacheWorld(t, 300)
		w.requireCounts(t, 300, 0)
		first, reads := w.Cached(w.ids[0]), w.faults.Count(blobtest.Read)
		down := w.faults.Add(blobtest.Fault{Hang: true})
		time.Sleep(10 * time.Minute)
		for _, id := range w.ids {
			_, err := w.Key(t.Context(), id)
			require.NoError(t, err)
		}
		require.Same(t, first, w.Cached(w.ids[0]))
		require.NotZero(t, down.Hits())
		require.Equal(t, reads, w.faults.Count(blobtest.Read), "an idle node only lists the erasures")

		late := create(t, w.other, "late").ID()
		w.meta.change(func() { w.meta.used[late] = true })
		time.Sleep(time.Minute)
		w.requireCounts(t, 300, 1)
		_, err := w.Key(t.Context(), late)
		requireOnly(t, err, keys.ErrUnreachable)
		down.Release()
		down.Remove()
		time.Sleep(time.Minute)
		w.requireCounts(t, 301, 0)
	})
}

func TestCacheOfManyKeysHoldsThoseInUse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const keep = 5
		w := newCacheWorldKeeping(t, 100, keep)
		w.requireCounts(t, 0, 0)
		w.meta.change(func() { w.meta.attached = map[keys.ID]bool{w.ids[0]: true} })
		time.Sleep(2 * prefetchEvery)
		w.requireCounts(t, 1, 0)

		var loaded []*keys.Key
		for _, id := range w.ids {
			loaded = append(loaded, must(w.Key(t.Context(), id)))
		}
		reads := w.faults.Count(blobtest.Read)
		for range 5 {
			time.Sleep(unusedMax / 2)
			require.False(t, loaded[1].Dropped(), "a writer keeps its key")
			require.Same(t, loaded[2], w.Cached(w.ids[2]), "a reader asks for it")
		}
		w.requireCounts(t, keep, 0)
		require.False(t, loaded[0].Dropped(), "it is wanted")
		require.Equal(t, reads, w.faults.Count(blobtest.Read))
		for i, key := range loaded {
			require.Equal(t, w.Cached(w.ids[i]) == nil, key.Dropped(), "a holder would not notice an erasure")
			require.False(t, must(w.Key(t.Context(), w.ids[i])).Dropped())
		}
	})
}

func TestCacheDropsAnErasedKey(t *testing.T) {
	for _, c := range []struct {
		name              string
		noLeader, noStore bool
		within            time.Duration
	}{
		{"connected", false, false, checkEvery},
		{"without the key store", false, true, checkEvery},
		{"without a leader", true, false, checkEvery + 2*checkTimeout},
		{"without both", true, true, DropWithin},
	} {
		for phase := time.Duration(0); phase < checkEvery; phase += 700 * time.Millisecond {
			t.Run(fmt.Sprint(c.name, phase), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					w := newCacheWorld(t, 2)
					time.Sleep(time.Minute + phase)
					erased, kept := w.Cached(w.ids[0]), w.Cached(w.ids[1])
					w.meta.change(func() {
						if w.meta.cutOff = c.noLeader; !c.noLeader {
							delete(w.meta.used, erased.ID())
						}
					})
					if c.noStore {
						w.faults.Add(blobtest.Fault{Hang: true})
					}
					require.NoError(t, w.other.Destroy(t.Context(), erased.ID()))
					require.False(t, erased.Dropped())
					time.Sleep(c.within)
					require.True(t, erased.Dropped())
					_, err := w.Key(t.Context(), erased.ID())
					require.Error(t, err)
					time.Sleep(2 * DropWithin)
					require.Equal(t, c.noLeader && c.noStore, kept.Dropped())

					w.faults.Clear()
					time.Sleep(time.Minute)
					require.NotNil(t, w.Cached(kept.ID()))
					require.Nil(t, w.Cached(erased.ID()))
				})
			})
		}
	}
}

// TestCacheDropsAKeyThatAnotherClusterErased: the node's own metadata still use the key.
func TestCacheDropsAKeyThatAnotherClusterErased(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newCacheWorld(t, 3)
		erased, interrupted, kept := w.Cached(w.ids[0]), w.Cached(w.ids[1]), w.Cached(w.ids[2])
		require.NoError(t, w.other.Destroy(t.Context(), erased.ID()))
		w.Put(erasedPrefix+interrupted.ID().String(), []byte("\n"))
		time.Sleep(DropWithin)
		for _, k := range []*keys.Key{erased, interrupted} {
			require.True(t, k.Dropped())
			_, err := w.Key(t.Context(), k.ID())
			requireOnly(t, err, keys.ErrErased)
		}
		require.False(t, kept.Dropped())
		w.requireCounts(t, 1, 2)
	})
}

func TestCacheAsksRarelyForALostKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newCacheWorld(t, 0)
		id := create(t, w.other, "orders").ID()
		data, _ := w.Object(keysPrefix + id.String())
		w.Lose(keysPrefix + id.String())
		w.meta.change(func() { w.meta.used[id] = true })
		before := w.faults.Count(blobtest.Read)
		time.Sleep(missingRetry / 2)
		w.requireCounts(t, 0, 1)
		require.Equal(t, 3, w.faults.Count(blobtest.Read)-before)

		w.Put(keysPrefix+id.String(), data)
		_, err := w.Key(t.Context(), id)
		require.NoError(t, err, "a key that is put back works at once")
		time.Sleep(2 * prefetchEvery)
		w.requireCounts(t, 1, 0)
	})
}

func TestAPassAsksOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newCacheWorld(t, 1)
		pass, erased := ForPass(w.Cache), keys.NewID()
		require.NoError(t, w.other.Destroy(t.Context(), erased))
		before := w.faults.Count(blobtest.Read)
		for range 100 {
			_, err := pass.Key(t.Context(), erased)
			requireOnly(t, err, keys.ErrErased)
		}
		require.Equal(t, 2, w.faults.Count(blobtest.Read)-before)

		w.faults.Add(blobtest.Fault{Hang: true})
		began := time.Now()
		for range 100 {
			_, err := pass.Key(Impatient(t.Context()), keys.NewID())
			requireOnly(t, err, keys.ErrUnreachable)
		}
		require.Equal(t, impatientTimeout, time.Since(began))
		_, err := pass.Key(t.Context(), w.ids[0])
		require.NoError(t, err)
	})
}
