package indexes

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/indexstore"
	"github.com/wpd-io/wpd/internal/topics"
)

func TestStatusNamesAFailingCut(t *testing.T) {
	inWorld(t, 1, indexstore.Limits, cutOften, func(w *world) {
		failure := func() string {
			s, err := w.Node(0).Node().Status(w.Context())
			require.NoError(w, err)
			return s.GetCutFailure()
		}
		denied := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "index/", Before: blobtest.ErrFault})
		w.round(3)
		require.Empty(w, failure())
		time.Sleep(time.Minute + time.Second)
		require.Positive(w, denied.Hits())
		require.Contains(w, failure(), "a cut of chain 1 began")
		denied.Remove()
		w.Await("the cut", func() bool { return failure() == "" })
	})
}

func TestChainShedsTheStatesOfDeletedLogs(t *testing.T) {
	inWorld(t, 1, indexstore.Limits, nil, func(w *world) {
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
