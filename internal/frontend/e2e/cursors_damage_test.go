package e2e

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/node"
)

type keepOpen struct{ blobstore.Raw }

func (keepOpen) Close() error { return nil }

func TestRecoverFromTheBucketAlone(t *testing.T) {
	levelNotRecorded := func(c *node.Config) { c.Cluster.FoundingLevel = 6 }
	inCursorWorld(t, 1, levelNotRecorded, func(w *cursorWorld) {
		require.NoError(w, w.open(w.log, "billing").CommitTo(w.ctx, 4))
		_, err := w.log.HoldCursor(w.ctx, "billing", true)
		require.NoError(w, err)
		w.Kill(0)
		w.Wipe(0)
		r, err := node.OpenRecovery(w.ctx, node.RecoverConfig{Store: blobstore.New(keepOpen{w.Store}, blobstore.Options{}), DataDir: w.Node(0).Dir, Name: "n1"})
		require.NoError(w, err)
		report, err := r.Run(w.ctx)
		require.NoError(w, err)
		require.NoError(w, r.Close())
		require.Equal(w, fsm.LevelCursors, report.FeatureLevel, "an older version would refuse the shard's name")
		w.Start(0)
		require.EqualValues(w, 4, w.cursor("billing").Next)
		w.gc()
		_ = requireType[*wpd.HeldError](w, w.log.Trim(w.ctx, 5))
	})
}

// From the next level on, a shard waits until its loss is repaired or accepted.
func TestLostUpdateLeavesTheRest(t *testing.T) {
	cannotAccept := func(c *node.Config) { c.Cluster.FoundingLevel = fsm.LevelAcceptedLoss - 1 }
	inCursorWorld(t, 1, cannotAccept, func(w *cursorWorld) {
		fragments := func() (keys []string) {
			for key, err := range w.Store.List(w.ctx, "chains/", "") {
				require.NoError(w, err)
				keys = append(keys, key)
			}
			return keys
		}
		a, b := w.open(w.log, "a"), w.open(w.log, "b")
		require.NoError(w, a.CommitTo(w.ctx, 3))
		before := fragments()
		require.NoError(w, a.CommitTo(w.ctx, 5))
		lost := slices.DeleteFunc(fragments(), func(key string) bool { return slices.Contains(before, key) })
		require.Len(w, lost, 1)
		require.NoError(w, b.CommitTo(w.ctx, 7))
		w.Stop(0)
		require.NoError(w, w.Store.Delete(w.ctx, lost[0]))
		w.Start(0)
		require.EqualValues(w, 3, w.cursor("a").Next)
		require.EqualValues(w, 7, w.cursor("b").Next)
		require.NoError(w, a.CommitTo(w.ctx, 6))
	})
}

func TestNeedsTheFeatureLevel(t *testing.T) {
	ctx, data := t.Context(), compat.ReleasedData(t)
	n, err := node.Open(ctx, node.Config{Bucket: data.Bucket, DataDir: data.DataDir})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	log, err := n.Client().Create(ctx, "new", wpd.LogConfig{})
	require.NoError(t, err)
	_, err = log.SetCursor(ctx, "c", wpd.Tail)
	require.Equal(t, &wpd.LevelError{Need: 3, Have: 1}, err)
	_, _, err = n.UpgradeCluster(ctx)
	require.NoError(t, err)
	_, err = log.SetCursor(ctx, "c", wpd.Tail)
	require.NoError(t, err)
}
