package main

import (
	"encoding/json"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/gccmd"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// resultOf runs a command with -o json, and decodes the last line that it prints.
func resultOf[T any](w *clitest.World, args ...string) (v T) {
	w.T.Helper()
	lines := strings.Split(strings.TrimSpace(w.OK(append(args, "-o", "json")...)), "\n")
	require.NoError(w.T, json.Unmarshal([]byte(lines[len(lines)-1]), &v))
	return v
}

// filesIn returns the checksum of each file below a directory or in a file:// bucket.
func filesIn(t *testing.T, dir string) map[string]uint32 {
	files, root := make(map[string]uint32), os.DirFS(strings.TrimPrefix(dir, "file://"))
	require.NoError(t, fs.WalkDir(root, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := fs.ReadFile(root, path)
		files[path] = crc32.ChecksumIEEE(b)
		return err
	}))
	return files
}

func TestGCAndDu(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		w.HoldJobs()
		w.OK("append", "kept", clitest.InputFile(t, "1\n2\n"), "--create")
		w.OK("append", "old", clitest.InputFile(t, strings.Repeat("x", 100_000)+"\n"), "--create")
		w.OK("trash", "window", "0")
		w.OK("log", "trim", "old", "--before", "2", "--yes")

		du := resultOf[gccmd.Usage](w, "du", "--prices", "storage=10000,create=0")
		require.Equal(t, []string{"kept", "old"}, []string{du.Logs[0].Name, du.Logs[1].Name})
		require.Zero(t, du.Logs[1].LiveBytes)
		require.Greater(t, du.Logs[1].ReclaimableBytes, uint64(100_000))
		require.InEpsilon(t, 10000*float64(du.Total.Bytes)/(1<<30), *du.Total.Dollars, 1e-3)
		require.Regexp(t, `(?s)^LOG +STORED +LIVE +RECLAIMABLE +OBJECTS +REQUESTS/H +\$/MONTH\nold .*\n\(total\) .*no list prices`, w.OK("du", "o"))
		require.Contains(t, w.OK("du", "--prices", "s3"), "Amazon S3 Standard")

		require.Equal(t, "garbage collection is paused\n", w.OK("gc", "pause"))
		require.True(t, resultOf[gccmd.Status](w, "gc", "status").Paused)
		require.Contains(t, w.Fails(exit.Conflict, "gc", "run", "--wait"), "try: wpd gc resume")
		w.Fails(exit.Conflict, "gc", "run")

		before := filesIn(t, w.Bucket)
		require.Regexp(t, `(?s)chains/\S+  no live entries\n.*a cycle would delete \d+ objects`, w.OK("gc", "run", "--dry-run"))
		plan := resultOf[gccmd.Plan](w, "gc", "run", "--dry-run")
		require.Greater(t, plan.FreedBytes, uint64(100_000))
		require.Len(t, before, int(resultOf[gccmd.Usage](w, "du").Total.Objects))
		w.OK("gc", "status")
		require.Equal(t, before, filesIn(t, w.Bucket))

		w.OK("gc", "resume")
		done := resultOf[gccmd.Report](w, "gc", "run", "--wait")
		require.GreaterOrEqual(t, done.DeletedObjects, plan.Objects)
		require.InEpsilon(t, plan.FreedBytes, done.FreedBytes, 0.05)
		require.Equal(t, done.DeletedBytes, resultOf[gccmd.Status](w, "gc", "status").DeletedBytes)
		require.Regexp(t, `state +active\n(?s:.*)node n1 +idle\n`, w.OK("gc", "status"))
		require.Zero(t, resultOf[gccmd.Usage](w, "du").Logs[1].Bytes)
		require.Equal(t, "1\n2\n", w.OK("read", "kept"))
		require.Regexp(t, `^started a cycle|\nfreed `, w.OK("gc", "run"))
	})
}

// A wrong directory or bucket is refused, and nothing is created in either.
func TestGCRefusesWrongTargets(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir := t.TempDir()
		good, other := base.NewEmbedded(filepath.Join(dir, "good")), base.NewEmbedded(filepath.Join(dir, "other"))
		good.OK("log", "create", "a")
		other.OK("log", "create", "a")
		goodDir, empty, absent := good.Flags[3], filepath.Join(dir, "empty"), filepath.Join(dir, "absent")
		require.NoError(t, os.Mkdir(empty, 0o700))
		before := filesIn(t, dir)
		for _, c := range []struct {
			bucket, dataDir string
			code            int
			why             string
		}{
			{good.Bucket, absent, exit.NotFound, "is not the data directory of a node"},
			{good.Bucket, empty, exit.NotFound, "is not the data directory of a node"},
			{"mem://", "", exit.NotFound, "holds no wpd cluster"},
			{connect.FileURL(absent), goodDir, exit.NotFound, "no such file or directory"},
			{connect.FileURL(empty), goodDir, exit.NotFound, "holds no wpd cluster"},
			{other.Bucket, goodDir, exit.Conflict, goodDir},
			{good.Bucket, "", exit.Usage, "--bucket needs --data-dir"},
		} {
			w := base.At("--bucket", c.bucket, "--data-dir", c.dataDir)
			for _, args := range [][]string{{"gc", "run"}, {"du"}} {
				require.Contains(t, w.Fails(c.code, args...), c.why)
			}
			require.Equal(t, before, filesIn(t, dir), c)
			require.NoDirExists(t, absent)
		}
		require.Contains(t, good.Fails(exit.Usage, "du", "--prices", "storage=-1"), "is no price")
		good.Fails(exit.Usage, "du", "a", "b")
		good.Fails(exit.Usage, "gc", "run", "a")

		n, err := node.Open(t.Context(), node.Config{Bucket: good.Bucket, DataDir: goodDir})
		require.NoError(t, err)
		defer func() { require.NoError(t, n.Close()) }()
		require.Regexp(t, `in use(?s:.*)--addr`, good.Fails(exit.Conflict, "gc", "status"))
	})
}

// The data directory of one node of several is refused, and stays as it is.
func TestGCRefusesAClusterMember(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		store, err := drivers.Open(t.Context(), connect.FileURL(dir), blobstore.Options{})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, store.Close()) })
		c := testcluster.New(t, 3, testcluster.WithStore(store.Raw()))
		c.AwaitReady()
		c.Kill(c.All()...)
		member := c.SaveDir(0)
		w := clitest.OnHost(t, c.Net.Host(testcluster.ClientHost)).At("--bucket", connect.FileURL(dir), "--data-dir", member)
		bucket, before := filesIn(t, dir), filesIn(t, member)
		require.Regexp(t, `belongs to a member of a cluster(?s:.*)--addr`, w.Fails(exit.Conflict, "gc", "run"))
		require.Equal(t, bucket, filesIn(t, dir))
		require.Equal(t, before, filesIn(t, member))
	})
}

func TestGCOnReleasedData(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		data := compat.ReleasedData(t)
		commands := [][]string{{"gc", "status"}, {"gc", "pause"}, {"gc", "resume"}, {"gc", "run", "--dry-run"}, {"du"}, {"gc", "run", "--wait"}, {"gc", "run"}}
		// The released node has crashed. A dry run leaves even its open chain as it is.
		embedded := base.At("--bucket", data.Bucket, "--data-dir", data.DataDir)
		bucket, dir := filesIn(t, data.Bucket), filesIn(t, data.DataDir)
		embedded.OK("gc", "run", "--dry-run")
		require.Equal(t, bucket, filesIn(t, data.Bucket))
		require.Equal(t, dir, filesIn(t, data.DataDir))
		embedded.OK("gc", "status")
		w := base.Serve(node.Config{Bucket: data.Bucket, DataDir: data.DataDir})
		for _, args := range commands {
			w.OK(args...)
		}
	})
}

func TestIncompleteFiguresFail(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir := t.TempDir()
		w := base.Serve(node.Config{Bucket: connect.FileURL(dir), Stateless: true, Jobs: jobs.Held()})
		w.OK("log", "create", "a")
		for i := range 5 {
			w.AppendNumbers("a", i+1, 1)
		}
		w.OK("gc", "run", "--wait")
		lost := 0
		for path := range filesIn(t, dir) {
			if strings.HasPrefix(path, "packs/") && strings.Contains(path, "index") {
				require.NoError(t, os.Remove(filepath.Join(dir, path)))
				lost++
			}
		}
		require.NotZero(t, lost)

		for figures, args := range map[string][]string{"(total)": {"du"}, "a cycle would delete": {"gc", "run", "--dry-run"}} {
			code, stdout, stderr := w.Run(args...)
			require.Equal(t, exit.Unexpected, code, stderr)
			require.Contains(t, stdout, figures)
			require.Contains(t, stderr, "neither copy of a compacted index")
		}
	})
}
