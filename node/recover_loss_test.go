package node_test

import (
	"archive/zip"
	"errors"
	"io/fs"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

func bucketOf(mem *blobtest.Mem) *blobstore.Bucket { return blobstore.New(mem, blobstore.Options{}) }

// uncutWorld is a quietWorld whose node cuts its chain only when it is asked to.
func uncutWorld(t *testing.T, mem *blobtest.Mem) *testcluster.World {
	w := quietWorld(t, mem)
	w.Config.Log.CutFragments = 1 << 20
	return w
}

// recordedAtLevel1 returns what release 0.8.0 has left of a case of TestRestoreOntoIncompleteCopy.
func recordedAtLevel1(t *testing.T, name string) (original, copied *blobtest.Mem, snapshot []byte) {
	archive, err := zip.OpenReader("testdata/level1/copies.zip")
	require.NoError(t, err)
	defer archive.Close() //nolint:errcheck // it is only read
	bucket := func(folder string) *blobtest.Mem {
		mem := blobtest.NewMem()
		for _, file := range archive.File {
			if key, ok := strings.CutPrefix(file.Name, name+folder); ok {
				data, err := fs.ReadFile(archive, file.Name)
				require.NoError(t, err)
				mem.Put(key, data)
			}
		}
		return mem
	}
	snapshot, err = fs.ReadFile(archive, name+"/metadata.snap")
	require.NoError(t, err)
	return bucket("/original/"), bucket("/copy/"), snapshot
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
		restartAtCopy, sealed bool
		trim                  wpd.LSN
		notAtLevel1           bool
	}{
		{name: "the cuts of an open chain", notAtLevel1: true},
		{name: "a seal", sealed: true},
		{name: "a sealed chain that the copy lacks", restartAtCopy: true, sealed: true},
		{name: "an open chain that the copy lacks", restartAtCopy: true},
		{name: "a trim", trim: 12},
	} {
		t.Run(x.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				mem := blobtest.NewMem()
				w := uncutWorld(t, mem)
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
				requireLossReported(t, copied, snapshot, max(x.trim, 6), fsm.FeatureLevel)
			})
		})
		if x.notAtLevel1 {
			continue
		}
		t.Run(x.name+" at level 1", func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				original, copied, snapshot := recordedAtLevel1(t, x.name)
				require.Empty(t, recovered(t, quietWorld(t, original), snapshot).Lost, "the original is complete")
				requireLossReported(t, copied, snapshot, max(x.trim, 6), fsm.LevelServed)
			})
		})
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
		w := uncutWorld(t, mem)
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
		require.Equal(t, []adopt.LostRange{{Name: "loose", ID: 2, From: 5, To: 6}, {Name: "packed", ID: 1, From: 4, To: 11}},
			recovered(t, quietWorld(t, mem), snapshot).Lost)

		// A copy from before the compaction has the packed entries in its fragments.
		w = quietWorld(t, beforeCompaction)
		require.Equal(t, []adopt.LostRange{{Name: "loose", ID: 2, From: 1}, {Name: "packed", ID: 1, From: 11}}, recovered(t, w, snapshot).Lost)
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
