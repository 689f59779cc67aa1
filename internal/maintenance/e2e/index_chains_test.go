package e2e

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/topics"
)

func TestStatusNamesAFailingCut(t *testing.T) {
	inIndexWorld(t, 1, indexstore.Limits, cutOften, func(w *indexWorld) {
		failures := func() (cut, create string) {
			s, err := w.Node(0).Node().Status(w.Context())
			require.NoError(w, err)
			return s.GetCutFailure(), s.GetCreateFailure()
		}
		failure := func() string {
			cut, create := failures()
			return cut + create
		}
		denied := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "index/", Before: blobtest.ErrFault})
		w.round(3)
		require.Empty(w, failure())
		time.Sleep(11 * time.Second)
		require.Positive(w, denied.Hits())
		_, create := failures()
		require.Regexp(w, "^index/.* is not stored after 1.s: .*"+blobtest.ErrFault.Error(), create)
		time.Sleep(time.Minute)
		cut, _ := failures()
		require.Contains(w, cut, "a cut of chain 1 began")
		denied.Remove()
		w.Await("the cut", func() bool { return failure() == "" })
	})
}

func TestChainShedsTheStatesOfDeletedLogs(t *testing.T) {
	inIndexWorld(t, 1, indexstore.Limits, nil, func(w *indexWorld) {
		logs := w.Node(0).Node().Logs()
		w.round(1)
		names := []string{"a", "b", "c", "d"}
		for _, name := range names {
			topic, err := logs.Topics().Create(w.Context(), name, topics.PartitionsMax, topics.Config{}, false)
			require.NoError(w, err)
			for _, p := range topic.Partitions {
				require.NoError(w, logs.Take(w.Context(), p.Log))
			}
		}
		w.round(1)
		w.gc()
		first := logs.Epoch()
		require.EqualValues(w, 1, first, "a chain whose logs are all attached stays")
		for _, name := range names {
			_, err := logs.Topics().Drop(w.Context(), name)
			require.NoError(w, err)
		}
		time.Sleep(2 * time.Minute)
		require.Greater(w, logs.Epoch(), first)
		w.round(1)
		w.requireWhole()
	})
}

// Otherwise every compacted cut would keep the producers of its time, which nothing reads again.
func TestOnlyTheLastCompactedCutKeepsProducers(t *testing.T) {
	inIndexWorld(t, 1, indexstore.Sizes{Block: 1500, RowPart: 10_000, StatePart: 7000}, nil, func(w *indexWorld) {
		// stateParts returns the number of state parts of each compacted cut, by its first object.
		stateParts := func() map[uint64]int {
			counts := make(map[uint64]int)
			for _, root := range w.roots() {
				if from, _, compacted := (indexstore.Index{Root: root}).Range(); compacted {
					counts[from] = len(root.StateParts())
				}
			}
			return counts
		}
		for range 2 { // too many rows to be joined with a small cut
			w.round(600)
			w.gc()
		}
		first := stateParts()
		require.Len(w, first, 1)
		from := slices.Collect(maps.Keys(first))[0]
		require.Positive(w, first[from])

		w.round(1)
		w.gc()
		w.gc()
		both := stateParts()
		require.Len(w, both, 2)
		for at, count := range both {
			require.Equal(w, at != from, count > 0, "the cut from %d has %d state parts", at, count)
		}
		require.Empty(w, w.problems(w.bucket()))

		w.restart()
		w.requireWhole()
		w.recover()
		w.requireWhole()
	})
}
