package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/testcluster/decoder"
)

func cutOften(c *node.Config) { c.Log.CutFragments = 4 }

func (w *indexWorld) backup(to *blobtest.Mem) {
	w.Helper()
	_, err := node.Backup(w.Context(), w.Node(w.Up()[0]).Node(), node.BackupConfig{ToStore: blobstore.New(to, blobstore.Options{}), Keep: node.BackupKeepNone})
	require.NoError(w, err)
}

func TestSplitIndexesSurviveEverything(t *testing.T) {
	inIndexWorld(t, 3, tiny, cutOften, func(w *indexWorld) {
		w.round(8)
		w.round(8)
		require.NotEmpty(w, w.roots())
		require.Empty(w, w.problems(w.bucket()))

		victim := w.Writer("log0")
		w.Kill(victim)
		w.round(3)
		w.Start(victim)
		w.AwaitReady()
		w.gc()
		w.requireWhole()

		w.round(2)
		w.restart()
		w.requireWhole()
		w.round(1)
		w.recover()
		w.requireWhole()
		w.gc()
		require.Empty(w, w.problems(w.bucket()))
		logs, err := decoder.Read(w.mem.Keys(""), func(key string) ([]byte, error) {
			data, _, err := w.mem.ReadRange(w.Context(), key, 0, fragment.ObjectBytesMax)
			return data, err
		})
		require.NoError(w, err)
		require.Len(w, logs, len(w.counts))
		for _, log := range logs {
			require.Len(w, log.Entries, w.counts[log.Name])
		}
	})
}

func TestCollectionKeepsOnlyThePartsOfNamedRoots(t *testing.T) {
	inIndexWorld(t, 1, tiny, cutOften, func(w *indexWorld) {
		w.round(8)
		for range 3 {
			for range 10 {
				w.append("log0", "a")
			}
			w.gc()
		}
		var named []string
		inherited := 0
		for _, root := range w.roots() {
			for c := range root.Copies() {
				named = append(named, c.Key)
				if c.Part.To < root.From {
					inherited++
				}
			}
		}
		require.Positive(w, inherited, "the states of idle logs were written again")
		require.Subset(w, named, parts(w.mem))
		require.Subset(w, parts(w.mem), named)

		plan, err := w.client().Usage(w.Context(), "")
		require.NoError(w, err)
		require.Empty(w, plan.Skipped)
		w.restart()
		w.requireWhole()

		for name := range w.counts {
			require.NoError(w, w.client().Delete(w.Context(), name))
		}
		w.restart()
		w.gc()
		require.Empty(w, parts(w.mem))
	})
}

func TestBackupOfSplitIndexesRecovers(t *testing.T) {
	inIndexWorld(t, 1, tiny, cutOften, func(w *indexWorld) {
		target := blobtest.NewMem()
		w.round(8)
		w.backup(target)
		w.gc()
		w.round(2)
		lost := parts(w.mem)[0]
		require.True(w, w.mem.Lose(lost), "the second copy serves")
		w.backup(target)
		require.NotEmpty(w, parts(target))
		require.Empty(w, w.problems(blobstore.New(target, blobstore.Options{})))

		w.Kill(0)
		for _, key := range w.mem.Keys("") {
			w.mem.Lose(key)
		}
		for _, key := range target.Keys("") {
			data, _ := target.Object(key)
			w.mem.Put(key, data)
		}
		w.recover()
		w.requireWhole()
	})
}

func TestLostRootAndPartsAreRebuilt(t *testing.T) {
	inIndexWorld(t, 1, tiny, cutOften, func(w *indexWorld) {
		w.round(4)
		w.Stop(0)
		w.Start(0)
		var seal string
		for key := range w.roots() {
			seal = max(seal, key)
		}
		root, _ := w.mem.Object(seal)
		require.True(w, w.mem.Lose(seal))
		target := blobtest.NewMem()
		w.backup(target)
		rebuilt, _ := target.Object(seal)
		require.Equal(w, root, rebuilt)
		w.mem.Put(seal, root)

		all := parts(w.mem)
		require.True(w, w.mem.Lose(all[0]))
		problems := w.problems(w.bucket())
		require.Len(w, problems, 1)
		require.Equal(w, all[0], problems[0].Object)
		require.Contains(w, problems[0].Detail, "two copies")

		for _, key := range all {
			w.mem.Lose(key)
		}
		w.restart()
		w.requireWhole()
		w.gc()
		w.restart()
		w.requireWhole()
	})
}

// Releases before 0.5.0 stored every index as one object, however large.
func TestWholeIndexesAreFollowedBySplitOnes(t *testing.T) {
	whole := tiny
	whole.Whole = fragment.ObjectBytesMax
	inIndexWorld(t, 1, whole, cutOften, func(w *indexWorld) {
		w.round(4)
		w.gc()
		w.restart()
		w.round(4)
		require.Empty(w, w.roots())
		require.Empty(w, parts(w.mem))

		w.Stop(0)
		indexstore.Limits = tiny
		w.Start(0)
		w.AwaitReady()
		w.round(4)
		w.gc()
		compacted := false
		for key := range w.roots() {
			compacted = compacted || strings.HasPrefix(key, fragment.PacksPrefix())
		}
		require.True(w, compacted)
		w.recover()
		w.requireWhole()
		require.Empty(w, w.problems(w.bucket()))
	})
}

func TestColdReadFetchesLittleOfALargeIndex(t *testing.T) {
	const logs = 120
	inIndexWorld(t, 1, indexstore.Sizes{Block: 500, RowPart: 1 << 20, StatePart: 2000}, nil, func(w *indexWorld) {
		w.round(logs)
		w.Stop(0)
		w.Start(0)
		w.AwaitReady()
		indexBytes := 0
		for _, root := range w.roots() {
			indexBytes = max(indexBytes, indexstore.Size(root.Parts()))
		}
		w.counts, w.stored = map[string]int{"log60": 2}, nil
		before := w.fetched.Load()
		w.requireWhole()
		require.Less(w, w.fetched.Load()-before, int64(indexBytes/4))
	})
}
