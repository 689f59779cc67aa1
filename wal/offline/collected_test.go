package offline_test

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// history writes logs a and b. Chain 1 is sealed and has a's LSNs [1, 23) and b's [1, 21);
// a's [11, 13) are in the large fragment. Chain 2 is open, with cuts up to a's 31 and 35,
// and a goes on to 39. b stays on chain 1.
func history(t *testing.T) (w *managed, a, b *model, large string) {
	w = newManaged(t)
	a, b = w.log("a"), w.log("b")
	w.cut(5, a, b)
	large = w.large(a)
	w.write(5, a, b)
	w.end()
	w.open()
	w.move(a)
	w.cut(4, a)
	w.cut(2, a)
	w.write(2, a)
	return w, a, b, large
}

func names(b *offline.Bucket) (all []string) {
	for _, l := range b.Logs() {
		all = append(all, fmt.Sprintf("%s [%d, %d)", l.Ref(), l.First, l.End))
	}
	return all
}

func TestCheckpointDescribesLogs(t *testing.T) {
	w := newManaged(t)
	gone := w.log("gone")
	w.cut(3, gone)
	w.end()
	w.open()
	a, b := w.log("a"), w.log("b")
	empty := w.create("empty")
	w.must(fsm.NewAttach(w.create("blank"), 2, 1, 0, false))
	w.attachments++
	w.cut(5, a, b)
	w.cut(1, a, b)
	w.must(fsm.NewDeleteLog(gone.id))
	w.trim(a, 6)
	w.trim(b, b.end())
	config := fsm.LogConfig{EntryBytesMax: 4096, RetentionBytes: 1 << 30}
	w.must(fsm.NewConfigureLog(empty, 1, config))
	id := w.cycle()
	require.True(t, w.meta(1).Retired)

	// The checkpoint knows nothing of what follows.
	late := w.log("late")
	w.write(2, a, late)
	w.end()
	w.open()
	w.move(a)
	w.write(1, a, w.move(&model{id: empty, name: "empty"}))

	bucket := w.bucket()
	require.Equal(t, offline.Checkpoint{Key: id.Key()}, bucket.Checkpoint())
	require.Equal(t, []string{"a@2 [6, 19)", "b@3 [13, 13)", "blank@5 [1, 1)", "empty@4 [1, 3)", "late@6 [1, 5)"}, names(bucket))
	_, err := bucket.Find("gone")
	require.ErrorIs(t, err, api.ErrNotFound)
	l, err := bucket.Find("empty")
	require.NoError(t, err)
	require.Equal(t, config, l.Metadata.Config)
	w.requireReads(a, "[6, 19)")
	w.requireReads(b, "")
	w.requireReads(late, "[1, 5)")
	_, err = w.ranges(bucket, a, offline.ReadOptions{From: 5})
	require.Equal(t, &api.TrimmedError{LSN: 5, First: 6}, err)
	r := w.report()
	requireWhole(t, r)
	require.Equal(t, id.Key(), r.Checkpoint)
}

func TestReadEveryRangeOfCompactedCuts(t *testing.T) {
	w := newManaged(t)
	a, b := w.log("a"), w.log("b")
	w.apart = true
	for range 4 {
		w.cut(2, a, b)
		if err := w.compactChain(1); err != nil {
			require.ErrorIs(t, err, errApart)
		}
	}
	w.write(1, a)
	w.collect()
	require.Len(t, w.meta(1).Cuts, 4)
	require.True(t, w.meta(1).Cuts[2].Compacted())
	bucket := w.bucket()
	for from := fragment.LSN(1); from < a.end(); from++ {
		for to := from + 1; to <= a.end(); to++ {
			got, err := w.ranges(bucket, a, offline.ReadOptions{From: from, To: to})
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("[%d, %d)", from, to), got)
		}
	}
	r := w.report()
	requireWhole(t, r)
	require.EqualValues(t, len(a.entries)+len(b.entries), r.Entries)
}

// A log leaves a chain and returns to it, and its first extent there is trimmed away.
func TestTwoExtentsInOneCompactedCut(t *testing.T) {
	for _, first := range []fragment.LSN{1, 4, 7, 9} {
		w := newManaged(t)
		a := w.log("a")
		w.write(3, a)
		w.must(fsm.NewDetach(a.id, a.attachment, a.end()))
		w.move(a)
		w.cut(3, a)
		w.end()
		w.trim(a, first)
		w.cycle()
		w.requireReads(a, fmt.Sprintf("[%d, 13)", first))
		requireWhole(t, w.report())
	}
}

func TestGarbageIsNoProblem(t *testing.T) {
	w, a, b, _ := history(t)
	w.trim(a, 4)
	check := func(a0 string) {
		t.Helper()
		w.requireReads(a, a0)
		w.requireReads(b, "[1, 21)")
		requireWhole(t, w.report())
	}
	w.compact()
	require.NotEmpty(t, w.mem.Keys("packs/"))
	check("[1, 39)") // packs, but no checkpoint yet
	w.checkpoint()
	check("[4, 39)")
	w.collect()
	check("[4, 39)")
}

// A paused writer creates a collected fragment again, and a slow sealer takes other collected
// keys for the end of the chain or for lost fragments.
func TestCollectedKeysMayHoldAnything(t *testing.T) {
	w, a, b, _ := history(t)
	again, _ := w.mem.Object(a.where[3])
	w.cycle()
	require.NotContains(t, w.mem.Keys("chains/"), a.where[3])
	w.mem.Put(a.where[3], again)
	w.mem.Put(a.where[5], []byte("damaged"))
	w.mem.Put(fragment.IndexKey(1, 1, 2, 7), []byte("a slow sealer's"))
	w.forgeEnd(fragment.KindSeal, 1, 1)
	w.forgeEnd(fragment.KindGap, 1, 2)
	w.forgeEnd(fragment.KindSeal, 1, w.meta(1).Seal.At-1)
	w.requireReads(a, "[1, 39)")
	w.requireReads(b, "[1, 21)")
	r := w.report()
	requireWhole(t, r)
	require.EqualValues(t, 38+20, r.Entries)
}

func TestLossAfterCollection(t *testing.T) {
	const whole = "[4, 39)"
	// In want, "@" stands for the key that damage returns.
	for name, c := range map[string]struct {
		damage func(w *managed, large string, newest checkpoint.ID) string
		a, b   string
		want   []string
	}{
		"pack": {func(w *managed, _ string, _ checkpoint.ID) string {
			key := packOf(t, w.meta(1).Cuts[0])
			w.remove(key)
			return key
		}, "lost [4, 11) [11, 13) lost [13, 23) [23, 39)", "lost [1, 21)",
			[]string{"missing @ log 1 [4, 11)", "missing @ log 1 [13, 23)", "missing @ log 2 [1, 21)"}},
		"batch in a pack": {func(w *managed, _ string, _ checkpoint.ID) string {
			key := packOf(t, w.meta(2).Cuts[0])
			w.flip(key, fragment.HeadLen+110)
			return key
		}, "[4, 23) lost [23, 25) [25, 39)", "[1, 21)", []string{"corrupt @ log 1 [23, 25)"}},
		"footer of a pack": {func(w *managed, _ string, _ checkpoint.ID) string {
			key := packOf(t, w.meta(2).Cuts[0])
			w.flip(key, -10)
			return key
		}, whole, "[1, 21)", []string{"corrupt @"}},
		"kept fragment": {func(w *managed, large string, _ checkpoint.ID) string {
			w.remove(large)
			return large
		}, "[4, 11) lost [11, 13) [13, 39)", "[1, 21)", []string{"missing @ log 1 [11, 13)"}},
		"fragment behind the compacted cuts": {func(w *managed, _ string, _ checkpoint.ID) string {
			key := w.logs[1].where[31]
			w.remove(key)
			return key
		}, "[4, 31) lost [31, 33) [33, 39)", "[1, 21)", []string{"missing @ log 1 [31, 33)"}},
		"first copy of an index": {func(w *managed, _ string, _ checkpoint.ID) string {
			key := copiesOf(t, w.meta(1).Cuts[0])[0]
			w.flip(key, 120)
			return key
		}, whole, "[1, 21)", []string{"corrupt @"}},
		"second copy of an index": {func(w *managed, _ string, _ checkpoint.ID) string {
			key := copiesOf(t, w.meta(2).Cuts[0])[1]
			w.remove(key)
			return key
		}, whole, "[1, 21)", []string{"missing @"}},
		"both copies, sealed chain": {func(w *managed, _ string, _ checkpoint.ID) string {
			keys := copiesOf(t, w.meta(1).Cuts[0])
			w.remove(keys...)
			return strings.TrimSuffix(keys[0], "a")
		}, whole, "[1, 21)", []string{"missing @a", "corrupt @a log 1 [4, 23)", "corrupt @a log 2 [1, 21)", "missing @b"}},
		"both copies, open chain": {func(w *managed, _ string, _ checkpoint.ID) string {
			keys := copiesOf(t, w.meta(2).Cuts[0])
			w.remove(keys...)
			return strings.TrimSuffix(keys[0], "a")
		}, whole, "[1, 21)", []string{"missing @a", "corrupt @a log 1 [23, 31)", "missing @b"}},
		"seal index": {func(w *managed, _ string, _ checkpoint.ID) string {
			w.remove(w.meta(1).Seal.Index.Key)
			return w.meta(1).Seal.Index.Key
		}, whole, "[1, 21)", []string{"missing @"}},
		"seal": {func(w *managed, _ string, _ checkpoint.ID) string {
			key := fragment.ChainKey(1, w.meta(1).Seal.At)
			w.remove(key)
			return key
		}, whole, "[1, 21)", []string{"missing @"}},
		"newest checkpoint": {func(w *managed, _ string, id checkpoint.ID) string {
			w.flip(id.PartKey(0), 20)
			require.ErrorIs(t, w.bucket().Checkpoint().Damage, fragment.ErrCorrupt)
			return id.Key()
		}, whole, "[1, 21)", []string{"corrupt @"}},
	} {
		t.Run(name, func(t *testing.T) {
			w, a, b, large := history(t)
			w.trim(a, 4)
			newest := w.cycle()
			require.Len(t, w.meta(1).Cuts, 1)
			key := c.damage(w, large, newest)
			w.requireReads(a, c.a)
			w.requireReads(b, c.b)
			for i := range c.want {
				c.want[i] = strings.ReplaceAll(c.want[i], "@", key)
			}
			require.Equal(t, c.want, w.verify())
		})
	}
}

func TestLossBeforeCompactionStaysExact(t *testing.T) {
	w := newManaged(t)
	a := w.log("a")
	w.write(5, a)
	w.remove(a.where[3], a.where[7])
	w.end()
	w.trim(a, 6)
	w.cycle()
	w.requireReads(a, "[6, 7) lost [7, 9) [9, 11)")
	require.Equal(t, []string{"gap " + a.where[7] + " log 1 [7, 9)"}, w.verify())
}

func TestMissingObjectWithOnlyTrimmedEntries(t *testing.T) {
	w := newManaged(t)
	a := w.log("a")
	w.cut(4, a)
	w.trim(a, 5)
	w.checkpoint()
	w.remove(a.where[3])
	w.requireReads(a, "[5, 9)")
	require.Empty(t, w.verify())
	require.Contains(t, notes(w.report()), "unneeded "+a.where[3])
	require.Zero(t, w.report().Lost)
}

func TestLostPackIsAProblemWhileAnyEntryIsNeeded(t *testing.T) {
	w := newManaged(t)
	a, b := w.log("a"), w.log("b")
	w.cut(4, a, b)
	w.end()
	w.cycle()
	pack := packOf(t, w.meta(1).Cuts[0])
	w.remove(pack)
	w.trim(a, 9)
	w.trim(b, 8)
	w.checkpoint()
	require.Equal(t, []string{"missing " + pack + " log 2 [8, 9)"}, w.verify())
	w.trim(b, 9)
	w.checkpoint()
	require.Empty(t, w.verify())
	require.Contains(t, notes(w.report()), "unneeded "+pack)
	w.accept(1)
	require.Contains(t, notes(w.report()), "accepted "+pack)
}

// A cut with a lost index and a lost fragment cannot be compacted, so compacted cuts surround it.
func TestCutBetweenCompactedCuts(t *testing.T) {
	w := newManaged(t)
	a := w.log("a")
	for range 4 {
		w.cut(3, a)
	}
	index := w.meta(1).Cuts[1].Index.Key
	w.remove(index, a.where[9])
	require.Error(t, w.compactChain(1))
	w.collect()
	cuts := w.meta(1).Cuts
	require.Equal(t, []bool{true, false, true}, []bool{cuts[0].Compacted(), cuts[1].Compacted(), cuts[2].Compacted()})
	w.requireReads(a, "[1, 9) lost [9, 11) [11, 25)")
	require.Equal(t, []string{"missing " + a.where[9] + " log 1 [9, 11)", "missing " + index}, w.verify())
}

func TestCollectedBucketWithoutReadableCheckpoint(t *testing.T) {
	for name, damage := range map[string]func(*managed){
		"missing": func(w *managed) { w.remove(w.mem.Keys(checkpoint.Prefix)...) },
		"damaged": func(w *managed) { w.remove(w.mem.Keys(checkpoint.PartsPrefix)...) },
	} {
		t.Run(name, func(t *testing.T) {
			w, _, _, _ := history(t)
			w.cycle()
			damage(w)
			_, err := offline.Open(t.Context(), w.store, offline.Options{})
			require.ErrorIs(t, err, offline.ErrNoCheckpoint)
			require.Contains(t, w.verify(), "missing checkpoints/")
			require.Zero(t, w.report().Lost)

			live, err := offline.Verify(t.Context(), w.store, offline.VerifyOptions{Options: offline.Options{Metadata: w.View}})
			require.NoError(t, err)
			require.True(t, live.Damaged())
			require.EqualValues(t, 38+20, live.Entries, "a node's metadata still lead to every entry")
		})
	}
}

// Each case is a copy of the bucket that lacks the newest objects, and is consistent in itself.
func TestMetadataKnowMoreThanTheBucket(t *testing.T) {
	for name, c := range map[string]struct {
		after func(w *managed, a *model) // what happens after the copy
		read  string
	}{
		"cut":          {func(w *managed, a *model) { w.cut(2, a) }, "[1, 5) lost [5, 4294967301)"},
		"seal":         {func(w *managed, _ *model) { w.end() }, "[1, 5)"},
		"durable hint": {func(w *managed, a *model) { w.write(2, a); w.must(fsm.NewBeginSeal(1, w.cw.Durable(), node)) }, "[1, 5) lost [5, 4294967301)"},
		"extent end":   {func(w *managed, a *model) { w.write(2, a); w.must(fsm.NewDetach(a.id, a.attachment, a.end())) }, "[1, 5) lost [5, 9)"},
		"trim point":   {func(w *managed, a *model) { w.write(2, a); w.trim(a, 7) }, ""},
		"chain": {func(w *managed, a *model) {
			w.must(fsm.NewDetach(a.id, a.attachment, a.end()))
			w.must(fsm.NewGrantChain(node, 1, fsm.Grant{Window: 4}))
			w.must(fsm.NewAttach(a.id, 2, a.end(), a.attachment, false))
		}, "[1, 5) lost [5, 4294967301)"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newManaged(t)
			a := w.log("a")
			w.write(2, a)
			copied := make(map[string]bool)
			for _, key := range w.mem.Keys("") {
				copied[key] = true
			}
			c.after(w, a)
			for _, key := range w.mem.Keys("") {
				if !copied[key] {
					w.remove(key)
				}
			}
			requireWhole(t, w.report())
			live, err := offline.Verify(t.Context(), w.store, offline.VerifyOptions{Options: offline.Options{Metadata: w.View}})
			require.NoError(t, err)
			require.True(t, live.Damaged())
			w.checkpoint()
			require.NotEmpty(t, w.verify())
			require.Equal(t, live.Problems, w.report().Problems)
			w.requireReads(a, c.read)
		})
	}
}

// interrupted is a store that runs f before its nth request, while no other request starts.
type interrupted struct {
	segment.Store
	mu sync.Mutex
	n  int
	f  func()
}

func (s *interrupted) step() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.n--; s.n == 0 {
		s.f()
	}
}

func (s *interrupted) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	s.step()
	return s.Store.ReadRange(ctx, key, offset, length)
}

func (s *interrupted) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	s.step()
	return s.Store.List(ctx, prefix, after)
}

// collectAtEveryStep calls use once for each of its requests (in a quick run, every third), with
// a whole collection before that request. The collection compacts an open and a sealed chain, rewrites packs, retires
// a chain, and is followed by false seals.
func collectAtEveryStep(t *testing.T, use func(w *managed, a *model, store segment.Store)) {
	for _, before := range []string{"no checkpoint", "collected"} {
		for n, reached := 1, true; reached; n += testenv.Pick(3, 1) {
			w := newManaged(t)
			gone := w.log("gone")
			w.write(1, gone)
			w.end()
			w.open()
			a, b := w.log("a"), w.log("b")
			w.cut(2, a, b)
			w.cut(1, a, b)
			if before == "collected" {
				w.cycle()
			}
			w.write(1, a, b)
			w.end()
			w.open()
			w.move(a)
			w.cut(2, a)
			w.cut(1, a)
			w.write(1, a)
			reached = false
			use(w, a, &interrupted{Store: w.store, n: n, f: func() {
				reached = true
				w.must(fsm.NewDeleteLog(gone.id))
				w.must(fsm.NewDeleteLog(b.id))
				w.cycle()
				w.forgeEnd(fragment.KindSeal, 2, 2)
				w.forgeEnd(fragment.KindSeal, 3, 2)
			}})
			require.True(t, reached || n > 20, "only %d requests", n)
		}
	}
}

func TestCollectionDuringRead(t *testing.T) {
	collectAtEveryStep(t, func(w *managed, a *model, store segment.Store) {
		b, err := offline.Open(t.Context(), store, offline.Options{})
		require.NoError(t, err)
		got, err := w.ranges(b, a, offline.ReadOptions{})
		require.NoError(t, err)
		require.Equal(t, "[1, 17)", got)
	})
}

func TestCollectionDuringVerify(t *testing.T) {
	collectAtEveryStep(t, func(_ *managed, a *model, store segment.Store) {
		r, err := offline.Verify(t.Context(), store, offline.VerifyOptions{})
		require.NoError(t, err)
		requireWhole(t, r)
		require.GreaterOrEqual(t, r.Entries, uint64(len(a.entries)))
		require.LessOrEqual(t, r.Entries, uint64(len(a.entries)+8+2), "no entry is counted twice")
	})
}

func TestReadOvertakenByTrimAndDeletion(t *testing.T) {
	w, a, b, _ := history(t)
	bucket := w.bucket()
	w.trim(a, 25)
	w.must(fsm.NewDeleteLog(b.id))
	w.cycle()
	got, err := w.ranges(bucket, a, offline.ReadOptions{})
	require.NoError(t, err)
	require.Equal(t, "[25, 39)", got, "a read of what is left begins at the new trim point")
	got, err = w.ranges(bucket, a, offline.ReadOptions{From: 2})
	require.ErrorAs(t, err, new(*api.TrimmedError))
	require.Empty(t, got)
	got, err = w.ranges(bucket, b, offline.ReadOptions{})
	require.ErrorIs(t, err, api.ErrNotFound)
	require.Empty(t, got)
}
