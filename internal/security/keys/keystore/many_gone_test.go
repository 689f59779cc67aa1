package keystore

import (
	"context"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// agedPlace is a key store whose listings also have the keys of many deleted logs, and the records of as many erasures.
type agedPlace struct {
	*blobtest.Mem
	gone     map[string][]string // by prefix, sorted
	requests atomic.Int64        // reads, and pages of 1,000 names
}

func newAgedPlace(gone int) *agedPlace {
	p := &agedPlace{Mem: blobtest.NewMem(), gone: make(map[string][]string)}
	for _, prefix := range []string{keysPrefix, erasedPrefix} {
		for range gone {
			p.gone[prefix] = append(p.gone[prefix], prefix+keys.NewID().String())
		}
		slices.Sort(p.gone[prefix])
	}
	return p
}

func (p *agedPlace) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	p.requests.Add(1)
	return p.Mem.ReadRange(ctx, key, offset, length)
}

func (p *agedPlace) List(_ context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		p.requests.Add(1)
		names := slices.Clone(p.gone[prefix])
		for _, name := range p.Keys(prefix) {
			i, _ := slices.BinarySearch(names, name)
			names = slices.Insert(names, i, name)
		}
		for i, name := range names {
			if i > 0 && i%1000 == 0 {
				p.requests.Add(1)
			}
			if name > after && !yield(name, nil) {
				return
			}
		}
	}
}

func (p *agedPlace) requestsOf(f func()) int {
	before := p.requests.Load()
	f()
	return int(p.requests.Load() - before)
}

// agedWorld is the owner of an aged key store, with three keys in use.
type agedWorld struct {
	*agedPlace
	*Cache
	start *Start
	meta  *metadata
	ids   []keys.ID
}

func newAgedWorld(t *testing.T, gone int) *agedWorld {
	w := &agedWorld{agedPlace: newAgedPlace(gone), meta: &metadata{used: make(map[keys.ID]bool)}}
	bucket := newPlace()
	founder := startNode(t, bucket, &place{Mem: w.Mem, bucket: blobstore.New(w.Mem, blobstore.Options{})}, original, true)
	for range 3 {
		id := must(founder.Create(t.Context(), "log"))
		w.ids = append(w.ids, id)
		w.meta.used[id] = true
	}
	w.start = must(Prepare(t.Context(), bucket.bucket, blobstore.New(w.agedPlace, blobstore.Options{}), master(1)))
	w.Cache = NewLocked(keys.ErrUnreachable, slog.New(slog.DiscardHandler))
	w.Unlock(must(w.start.Finish(t.Context(), w.meta.used, func() Owner { return original })))
	return w
}

func (w *agedWorld) run(t *testing.T) {
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() { w.Run(t.Context(), w.meta) })
	wg.Go(func() { w.Sweep(t.Context()) })
	time.Sleep(2 * auditEvery)
}

func TestRequestsDoNotGrowWithGoneKeys(t *testing.T) {
	measure := func(gone int) (start, idle int) {
		bubble.Test(t, func(t *testing.T) {
			w := newAgedWorld(t, gone)
			start = w.requestsOf(func() { require.NoError(t, w.start.CheckComplete(t.Context(), w.meta.used)) })
			lost := map[keys.ID]bool{{0: 0xff}: true, w.ids[0]: true}
			require.ErrorIs(t, w.start.CheckComplete(t.Context(), lost), keys.ErrMissing)
			w.run(t)
			idle = w.requestsOf(func() { time.Sleep(time.Hour) })
		})
		t.Logf("%d deleted and %[1]d erased keys: %d requests at the start, %d in an idle hour", gone, start, idle)
		return start, idle
	}
	start, idle := measure(10_000)
	laterStart, laterIdle := measure(40_000)
	assert.LessOrEqual(t, laterStart, start+3, "a start may probe each used key")
	assert.LessOrEqual(t, laterIdle, idle*3/2)
}

// Listings that are rarer in a large key store must not delay these.
func TestErasuresAmongManyGoneKeys(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newAgedWorld(t, 20_000)
		for range 200 { // so many that an audit lists all records
			id := must(w.Cache.Create(t.Context(), "log"))
			w.meta.used[id] = true
		}
		w.run(t)

		late := keysPrefix + w.ids[0].String()
		stored, _ := w.Object(late)
		require.NoError(t, w.Destroy(t.Context(), w.ids[0]))
		w.Put(late, stored)
		time.Sleep(sweepEvery)
		require.Empty(t, w.Keys(late), "a late create is deleted again")

		held := w.Cached(w.ids[1])
		adopter := &Claim{bucket: objects{newPlace().bucket}, store: w.unlocked(), me: func() Owner { return Owner{Cluster: "other"} }}
		require.NoError(t, adopter.Adopt(t.Context()))
		require.NoError(t, w.unlocked().Destroy(t.Context(), w.ids[1]))
		time.Sleep(DropWithin)
		require.True(t, held.Dropped(), "the new owner has erased it")
	})
}
