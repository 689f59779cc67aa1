package node_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

func bucketOf(mem *blobtest.Mem) *blobstore.Bucket { return blobstore.New(mem, blobstore.Options{}) }

// unrecordedLevel is the last feature level that the opening of a chain does not record.
const unrecordedLevel = 6

// worldAtLevel returns a world whose cluster is at a feature level. A recovery does not raise
// the level of a bucket that shows no sign of level 2.
func worldAtLevel(t *testing.T, mem *blobtest.Mem, level uint64) *testcluster.World {
	w := quietWorld(t, mem)
	w.Config.Log.CutFragments = 1 << 20
	if level == 1 {
		w.Config.Cluster.FoundingLevel = unrecordedLevel
		stop(t, start(t, w))
		for _, key := range mem.Keys("checkpoint") {
			mem.Lose(key)
		}
		w.Dir = filepath.Join(t.TempDir(), "recovered")
		r := recovered(t, w, nil)
		require.Equal(t, "none", r.Base)
		require.Equal(t, level, r.FeatureLevel)
	}
	return w
}

// TestRestoreOntoIncompleteCopy: a bucket is copied after 5 entries, and a snapshot is saved
// after 15. Whatever tells the snapshot of the other 10, the preview, the restore and verify
// all report the loss, and the log goes on above the lost LSNs.
func TestRestoreOntoIncompleteCopy(t *testing.T) {
	restart := func(t *testing.T, w *testcluster.World, p *testcluster.Proc) *testcluster.Proc {
		stop(t, p)
		return startUntilEnd(t, w)
	}
	for _, x := range []struct {
		name                  string
		levels                []uint64
		restartAtCopy, sealed bool
		trim                  wpd.LSN
	}{
		{name: "the cuts of an open chain", levels: []uint64{fsm.FeatureLevel}},
		{name: "a seal", levels: []uint64{1, fsm.FeatureLevel}, sealed: true},
		{name: "a sealed chain that the copy lacks", levels: []uint64{1, fsm.FeatureLevel}, restartAtCopy: true, sealed: true},
		{name: "an open chain that the copy lacks", levels: []uint64{1, fsm.FeatureLevel}, restartAtCopy: true},
		{name: "a trim", levels: []uint64{1, fsm.FeatureLevel}, trim: 12},
	} {
		for _, level := range x.levels {
			t.Run(fmt.Sprintf("%s at level %d", x.name, level), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					mem := blobtest.NewMem()
					w := worldAtLevel(t, mem, level)
					p := startUntilEnd(t, w)
					putAll(t, p, "a", many("a")[:5])
					copied := mem.Clone()
					if x.restartAtCopy {
						stop(t, p)
						copied = mem.Clone()
						p = startUntilEnd(t, w)
					}
					putAll(t, p, "a", many("a")[5:15])
					if x.trim > 0 {
						require.NoError(t, create(t, p, "a").Trim(t.Context(), x.trim))
					}
					if x.sealed {
						p = restart(t, w, p)
					}
					snapshot := saved(t, p)
					p.Crash()

					require.Empty(t, recovered(t, quietWorld(t, mem), snapshot).Lost, "the original is complete")
					requireLossReported(t, copied, snapshot, max(x.trim, 6), level)
				})
			})
		}
	}
}

func requireLossReported(t *testing.T, mem *blobtest.Mem, snapshot []byte, from wpd.LSN, level uint64) {
	t.Helper()
	w := quietWorld(t, mem)
	r, err := openRecovery(t, w, snapshot)
	require.NoError(t, err)
	keys := mem.Keys("")
	preview, err := r.Look(t.Context())
	require.NoError(t, err)
	require.Equal(t, keys, mem.Keys(""))
	report, err := r.Run(t.Context())
	require.NoError(t, err)
	require.NoError(t, r.Close())
	require.Equal(t, level, report.FeatureLevel)
	require.Empty(t, report.Conflicts)
	require.Equal(t, preview.Lost, report.Lost)
	require.Len(t, report.Lost, 1)
	require.Equal(t, "a", report.Lost[0].Name)
	require.Equal(t, from, report.Lost[0].From)

	verified, err := offline.Verify(t.Context(), bucketOf(mem), offline.VerifyOptions{})
	require.NoError(t, err)
	require.False(t, verified.OK())

	p := startUntilEnd(t, w)
	putAll(t, p, "a", []string{"next"})
	log := create(t, p, "a")
	info, err := log.Info(t.Context())
	require.NoError(t, err)
	require.Greater(t, info.Tail-1, wpd.LSN(15), "no LSN is used twice")
	next := info.First
	for e, err := range log.Read(t.Context(), wpd.Earliest) {
		if loss, ok := errors.AsType[*wpd.DataLossError](err); ok {
			require.Equal(t, from, loss.From)
			require.Equal(t, from, next)
			return
		}
		require.NoError(t, err)
		require.Equal(t, next, e.LSN)
		next++
	}
	t.Fatal("a reader was not told of the loss")
}

// TestRestoreNamesMissingRanges: where the indexes are there, the report is exact. A missing pack
// counts like a missing fragment, and trimmed entries do not count.
func TestRestoreNamesMissingRanges(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := blobtest.NewMem()
		w := worldAtLevel(t, mem, 2)
		p := startUntilEnd(t, w)
		putAll(t, p, "packed", many("packed")[:10])
		beforeCompaction := mem.Clone()
		collectNow(t, p)
		require.NoError(t, create(t, p, "packed").Trim(t.Context(), 4))
		stop(t, p)
		p = startUntilEnd(t, w)
		putAll(t, p, "loose", many("loose")[:5])
		fragments := mem.Keys(fragment.ChainPrefix(2))
		putAll(t, p, "loose", many("loose")[5:10])
		snapshot := saved(t, p)
		p.Crash()

		require.True(t, mem.Lose(fragments[len(fragments)-1]))
		require.True(t, mem.Lose(mem.Keys(fragment.PacksPrefix())[0]))
		require.Equal(t, []cluster.LostRange{{Name: "loose", ID: 2, From: 5, To: 6}, {Name: "packed", ID: 1, From: 4, To: 11}},
			recovered(t, quietWorld(t, mem), snapshot).Lost)

		// A copy from before the compaction has the packed entries in its fragments.
		w = quietWorld(t, beforeCompaction)
		require.Equal(t, []cluster.LostRange{{Name: "loose", ID: 2, From: 1}, {Name: "packed", ID: 1, From: 11}}, recovered(t, w, snapshot).Lost)
		var packed []string
		for e, err := range create(t, startUntilEnd(t, w), "packed").Read(t.Context(), wpd.Earliest) {
			if loss, ok := errors.AsType[*wpd.DataLossError](err); ok {
				require.EqualValues(t, 11, loss.From)
				break
			}
			require.NoError(t, err)
			packed = append(packed, string(e.Data))
		}
		require.Equal(t, many("packed")[3:10], packed)
	})
}
