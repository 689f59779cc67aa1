package reindex_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/overlay"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

const epoch = chaintest.Epoch

var seeds = flag.Uint64("seeds", 0, "how many chains TestRebuildServesEveryIntactEntry draws")

// model is a chain before its damage, and what its logs should hold.
type model struct {
	testing.TB
	mem     *blobtest.Mem
	state   *fsm.State // what a recovery starts from
	seal    uint64
	batches map[fragment.LogID][]fragment.Batch // from the trim point on
	final   *fragment.Index
}

func snapshot(t testing.TB, s *fsm.State) *fsm.State {
	var b bytes.Buffer
	require.NoError(t, s.Snapshot(&b))
	copied, err := fsm.Restore(&b, nil)
	require.NoError(t, err)
	return copied
}

// modelOf reads a sealed chain.
func modelOf(t testing.TB, w *chaintest.World, state *fsm.State, logs []fragment.LogID) *model {
	m := &model{TB: t, mem: w.Mem, state: state, seal: w.Chain().Seal.At, batches: make(map[fragment.LogID][]fragment.Batch)}
	for _, id := range logs {
		m.batches[id], _, _ = w.Read(id)
	}
	m.final = m.finalIndex(w.Store, viewOf(w.Chain()))
	return m
}

// randomChain has cuts, trims, compactions and collections. Its metadata may lack the seal, or the last compaction.
func randomChain(t *testing.T, rng *rand.Rand) *model {
	w := chaintest.New(t)
	logs := []fragment.LogID{w.Log(fsm.LogConfig{}), w.Log(fsm.LogConfig{}), w.Log(fsm.LogConfig{})}
	w.Fragments(1, 20, logs...)
	for range 2 + rng.IntN(5) {
		for range 1 + rng.IntN(3) {
			for _, i := range rng.Perm(len(logs))[:1+rng.IntN(2)] {
				w.Append(logs[i], 1+rng.IntN(3), 20)
			}
			w.Flush()
		}
		w.Cut()
		if id := logs[rng.IntN(len(logs))]; rng.IntN(4) == 0 {
			w.Trim(id, 1+fragment.LSN(rng.IntN(int(w.Tail(id)))))
		}
		if rng.IntN(2) == 0 {
			w.CompactAll()
		}
		if rng.IntN(3) == 0 {
			w.DeleteGarbage()
		}
	}
	w.Fragments(rng.IntN(3), 20, logs[0])
	state := w.CopyState()
	w.Seal()
	sealed := w.Chain().Seal
	switch rng.IntN(5) {
	case 0: // nobody has sealed it
		m := modelOf(t, w, state, logs)
		w.Mem.Lose(fragment.ChainKey(epoch, sealed.At))
		w.Mem.Lose(sealed.Index.Key)
		return m
	case 1:
		w.CompactAll()
		return modelOf(t, w, state, logs)
	case 2:
		w.CompactAll()
	case 3:
		w.CompactAll()
		w.DeleteGarbage()
	}
	return modelOf(t, w, w.CopyState(), logs)
}

func (m *model) chain() *fsm.Chain {
	c, _ := m.state.Chain(epoch)
	return c
}

func viewOf(c *fsm.Chain) segment.View {
	return segment.View{Chain: chainmeta.Chain(fragment.ClusterID{1}, c), Cuts: slices.Clone(c.Cuts), Sealed: chainmeta.Sealed(c)}
}

func bucketOf(mem *blobtest.Mem) *blobstore.Bucket {
	return blobstore.New(mem, blobstore.Options{HedgePercent: -1})
}

// damage loses or damages up to three objects. An object with a twin usually goes together with it.
func (m *model) damage(rng *rand.Rand) (mem *blobtest.Mem, keys []string) {
	mem = m.mem.Clone()
	var named []string
	for _, cut := range append(viewOf(m.chain()).Cuts, fragment.Cut{Index: m.chain().Seal.Index}) {
		named = append(named, cut.Index.Key)
	}
	kinds := [][]string{named, named, m.mem.Keys("chains/"), m.mem.Keys("index/"), m.mem.Keys("packs/")}
	for range 1 + rng.IntN(3) {
		if kind := kinds[rng.IntN(len(kinds))]; len(kind) > 0 {
			key := kind[rng.IntN(len(kind))]
			keys = append(keys, key)
			if stem, isTwin := strings.CutSuffix(key, "-a"); isTwin && rng.IntN(4) > 0 {
				keys = append(keys, stem+"-b")
			}
		}
	}
	for _, key := range keys {
		data, there := m.mem.Object(key)
		if !there || rng.IntN(2) == 0 {
			mem.Lose(key)
			continue
		}
		data = slices.Clone(data)
		data[rng.IntN(len(data))] ^= 0x55
		mem.Put(key, data)
	}
	return mem, keys
}

func (m *model) request(incarnation uint64) reindex.Request {
	q := reindex.ForReading(m.state, m.chain())
	q.InMemory = false
	q.Incarnation = incarnation
	q.Durable = m.seal - 1
	return q
}

// recover rebuilds the chain, and commits the result to a copy of the metadata.
func (m *model) recover(store reindex.Store, q reindex.Request) (reindex.Result, *fsm.State) {
	result, sealed, err := reindex.Run(m.Context(), store, q)
	require.NoError(m, err)
	s := snapshot(m, m.state)
	apply := func(c *fsmpb.Command) {
		r, err := s.Apply(s.AppliedIndex()+1, c)
		require.NoError(m, errors.Join(err, r.Err))
	}
	if q.Seal == nil {
		apply(fsm.NewBeginSeal(epoch, 0, m.chain().Node))
		apply(fsm.NewSeal(epoch, fsm.Seal{At: sealed.At, Index: sealed.Index}))
	}
	c, _ := s.Chain(epoch)
	for _, command := range result.Commands(c) {
		apply(command)
	}
	require.NoError(m, s.Check())
	c, _ = s.Chain(epoch)
	require.Equal(m, result.Cuts, viewOf(c).Cuts)
	require.Equal(m, result.Seal, *viewOf(c).Sealed)
	return result, s
}

func (m *model) finalIndex(store segment.Store, v segment.View) *fragment.Index {
	r := segment.NewReader(store, segment.NewCache(0), nil)
	defer r.Close()
	x, err := r.Final(m.Context(), v)
	require.NoError(m, err)
	return x
}

// holds reports whether a fragment or a pack has the bytes of a batch.
func holds(mem *blobtest.Mem, b fragment.Batch) bool {
	return slices.ContainsFunc(append(mem.Keys("chains/"), mem.Keys("packs/")...), func(key string) bool {
		data, _ := mem.Object(key)
		return bytes.Contains(data, b.Bytes())
	})
}

// requireEntries requires that readers get exactly the batches that intact has, and a loss for all others.
func (m *model) requireEntries(store segment.Store, s *fsm.State, intact *blobtest.Mem) {
	c, _ := s.Chain(epoch)
	r := segment.NewReader(store, segment.NewCache(1<<20), nil)
	defer r.Close()
	for id, all := range m.batches {
		k := segment.Stay{Log: id, Attachment: fragment.Attachment(id), First: 1}
		for _, want := range all {
			lsn := want.To() - 1
			rows, err := r.Rows(m.Context(), viewOf(c), k, lsn, 1)
			require.NoError(m, err)
			require.NotEmpty(m, rows, "LSN %d of log %d may be given out again", lsn, id)
			slice, err := r.Slice(m.Context(), epoch, k, rows[0])
			require.NoError(m, err)
			got := slices.ContainsFunc(slice.Batches, func(b fragment.Batch) bool { return bytes.Equal(b.Bytes(), want.Bytes()) })
			require.Equal(m, holds(intact, want), got, "LSN %d of log %d, in %+v", lsn, id, rows[0])
		}
	}
}

// requireStates requires that each log has its producers, or is named.
func (m *model) requireStates(store segment.Store, s *fsm.State, named []fragment.LogID) {
	c, _ := s.Chain(epoch)
	final := m.finalIndex(store, viewOf(c))
	for _, want := range m.final.States {
		if got, _ := final.State(want.Log); !slices.Contains(named, want.Log) {
			require.GreaterOrEqual(m, got.End, want.End) // it may have skipped LSNs
			got.End = want.End
			require.Equal(m, want, got)
		}
	}
}

// requireDerived requires that the opening, the seal and every copy of every index and part are intact.
func (m *model) requireDerived(mem *blobtest.Mem, s *fsm.State) {
	c, _ := s.Chain(epoch)
	v, store := viewOf(c), bucketOf(mem)
	for x, err := range segment.ScanObjects(m.Context(), store, v.Chain, []fragment.ObjectID{{N: 0}, {N: c.Seal.At}}, segment.ScanOptions{Whole: true}) {
		require.NoError(m, errors.Join(err, x.Damage))
	}
	for _, ref := range chainmeta.Indexes(append(v.Cuts, *v.Sealed)) {
		for _, key := range ref.Keys() {
			data, _ := mem.Object(key)
			require.Equal(m, ref.Checksum, fragment.Checksum(data), key)
		}
		x, err := indexstore.Open(m.Context(), store, ref)
		require.NoError(m, err)
		for part := range x.Root.Copies() {
			_, err := indexstore.ReadCopy(m.Context(), store, part.Key, part.Part)
			require.NoError(m, err)
		}
	}
}

// collectByOldMetadata deletes what a backup would that has the metadata and the indexes from before the damage.
func (m *model) collectByOldMetadata(mem *blobtest.Mem) {
	backup := m.mem.Clone()
	for _, key := range mem.Keys("") {
		if _, there := backup.Object(key); !there {
			data, _ := mem.Object(key)
			backup.Put(key, data)
		}
	}
	for o, err := range collect.Garbage(m.Context(), bucketOf(backup), m.state) {
		require.NoError(m, err)
		mem.Lose(o.Key)
	}
}

var errInterrupted = errors.New("interrupted")

// interrupted is a store that fails after some changes.
type interrupted struct {
	reindex.Store
	left atomic.Int64
}

func (s *interrupted) Create(ctx context.Context, key string, parts ...[]byte) error {
	if s.left.Add(-1) < 0 {
		return errInterrupted
	}
	return s.Store.Create(ctx, key, parts...)
}

func splitSmallIndexes(t *testing.T) {
	old := indexstore.Limits
	indexstore.Limits = indexstore.Sizes{Block: 60, RowPart: 1000, StatePart: 100} // each log's state has a part of its own
	t.Cleanup(func() { indexstore.Limits = old })
}

func TestRebuildServesEveryIntactEntry(t *testing.T) {
	for seed := range cmp.Or(*seeds, testenv.Scale[uint64](20, 50)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if seed%2 == 1 {
				splitSmallIndexes(t)
			}
			bubble.Test(t, func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, 0))
				m := randomChain(t, rng)
				for range 4 {
					m.checkDamage(rng)
				}
			})
		})
	}
}

func (m *model) checkDamage(rng *rand.Rand) {
	mem, keys := m.damage(rng)
	m.Logf("cuts %v, seal %v, damaged %v", m.chain().Cuts, m.chain().Seal, keys)
	intact, store := mem.Clone(), bucketOf(mem)

	inMemory := overlay.New(store, overlay.Options{})
	q := m.request(0)
	q.InMemory = true
	_, s := m.recover(inMemory, q)
	m.requireEntries(inMemory, s, intact)
	require.Equal(m, intact.Keys(""), mem.Keys(""))

	failing := &interrupted{Store: store}
	failing.left.Store(rng.Int64N(6))
	if _, _, err := reindex.Run(m.Context(), failing, m.request(2)); err != nil {
		require.ErrorIs(m, err, errInterrupted)
	}
	result, s := m.recover(store, m.request(3))
	c, _ := s.Chain(epoch)
	before := mem.Keys("")
	q = reindex.ForReading(s, c)
	q.InMemory = false
	again, _, err := reindex.Run(m.Context(), store, q)
	require.NoError(m, err)
	require.False(m, again.Changed)
	require.Equal(m, before, mem.Keys(""))

	m.collectByOldMetadata(mem)
	m.requireDerived(mem, s)
	m.requireEntries(store, s, intact)
	entriesDamaged := slices.ContainsFunc(keys, func(key string) bool { return strings.HasPrefix(key, "chains/") })
	if m.chain().State == fsm.ChainSealed || !entriesDamaged { // a sealer goes on without the states in a lost fragment
		m.requireStates(store, s, result.StatesLost)
	}
}

// compactedChain has two logs in one compacted cut, and a seal. Nothing is collected.
func compactedChain(t testing.TB, fragments int) (*chaintest.World, *model) {
	w := chaintest.New(t)
	logs := []fragment.LogID{w.Log(fsm.LogConfig{}), w.Log(fsm.LogConfig{})}
	w.Fragments(fragments, 20, logs...)
	w.Seal()
	w.CompactAll()
	return w, modelOf(t, w, w.CopyState(), logs)
}

func TestFragmentsTellTheStatesOfLostIndexes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, m := compactedChain(t, 5)
		w.LoseAll("index/", "packs/")
		result, s := m.recover(bucketOf(m.mem), m.request(2))
		require.Empty(t, result.StatesLost)
		m.requireStates(bucketOf(m.mem), s, nil)
		m.requireEntries(bucketOf(m.mem), s, m.mem)
	})
}

func TestObjectsThatArePutBackFillLostRows(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, m := compactedChain(t, 5)
		backup, store := m.mem.Clone(), bucketOf(m.mem)
		w.LoseAll("")
		result, s := m.recover(store, m.request(2))
		require.Len(t, result.StatesLost, 2)
		m.requireDerived(m.mem, s)
		m.requireEntries(store, s, m.mem)

		for n := uint64(2); n < m.seal; n++ {
			data, _ := backup.Object(fragment.ChainKey(epoch, n))
			m.mem.Put(fragment.ChainKey(epoch, n), data)
		}
		intact := m.mem.Clone()
		m.state = s
		result, s = m.recover(store, m.request(3))
		require.True(t, result.Changed)
		m.requireEntries(store, s, intact)
	})
}

// reads counts the requests for a key.
type reads struct {
	reindex.Store
	key string
	n   atomic.Int64
}

func (s *reads) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if key == s.key {
		s.n.Add(1)
	}
	return s.Store.ReadRange(ctx, key, offset, length)
}

func TestEntriesAreReadOnlyIfTheyHaveASecondSource(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, m := compactedChain(t, 5)
		store := &reads{Store: bucketOf(m.mem), key: m.mem.Keys("packs/")[0]}
		m.recover(store, m.request(2))
		require.Positive(t, store.n.Swap(0))
		w.DeleteGarbage()
		m.recover(store, m.request(2))
		require.Zero(t, store.n.Load())
	})
}

func TestFindCopies(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, m := compactedChain(t, 4)
		pack := m.mem.Keys("packs/")[0]
		data, _ := m.mem.Object(pack)
		data = slices.Clone(data)
		third := m.batches[1][2].Bytes()
		data[bytes.Index(data, third)+len(third)-1] ^= 1
		m.mem.Put(pack, data)
		m.mem.Lose(fragment.ChainKey(epoch, 2))

		found, err := reindex.FindCopies(t.Context(), bucketOf(m.mem), reindex.Search{
			Chain: segment.Chain{Epoch: epoch}, Seal: 4, Wanted: []reindex.Entries{{Log: 1, Attachment: 1, From: 2, To: 5}},
		})
		require.NoError(t, err)
		var got []string
		for _, c := range found {
			got = append(got, fmt.Sprint(c.From, c.To, " ", c.Key))
		}
		require.Equal(t, []string{"2 3 " + pack, "3 4 " + fragment.ChainKey(epoch, 3), "4 5 " + pack}, got)
	})
}
