package main

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/tools/export"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/fakes3"
)

func exportReport(w *clitest.World, args ...string) (r export.Report) {
	w.T.Helper()
	require.NoError(w.T, json.Unmarshal([]byte(w.OK(append([]string{"export", "-o", "json"}, args...)...)), &r))
	return r
}

func exportedFiles(t *testing.T, dir string) []string {
	files, err := filepath.Glob(filepath.Join(dir, "*", "*.parquet"))
	require.NoError(t, err)
	return files
}

// exportedUpTo checks that the files in dir have each LSN from 1 on once, and returns the last.
func exportedUpTo(t *testing.T, dir string) (last int) {
	t.Helper()
	for _, file := range exportedFiles(t, dir) {
		rows, err := parquet.ReadFile[struct {
			LSN int `parquet:"lsn"`
		}](file)
		require.NoError(t, err)
		for _, row := range rows {
			last++
			require.Equal(t, last, row.LSN, file)
		}
	}
	return last
}

func TestExport(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		alone := w.Offline()
		input := clitest.InputFile(t, "{\"n\":1}\n{\"n\":2}\n{\"n\":\"x\"}\ntext\n")
		dir := filepath.Join(t.TempDir(), "a #1?")
		w.OK("append", "orders", "--create", input)
		require.Regexp(t, `(?s)exported +4 entries.*not JSON objects +1 entry.*\nn +int +"n" +1\n`, w.OK("export", "orders", "--to", dir, "--format", "parquet", "--json-columns"))

		// The bucket alone continues what a node began, and the other way round.
		w.OK("append", "orders", input)
		r := exportReport(alone, "--json-columns", "n:int", "orders", "--to", connect.FileURL(dir))
		require.Equal(t, []uint64{4, 9, 1, 1}, []uint64{r.Entries, r.Tail, r.NotJSON, r.Misfits["n"]})
		require.Zero(t, exportReport(w, "orders", "--to", dir, "--json-columns", "n").Files)
		require.Equal(t, 8, exportedUpTo(t, dir))
		_, table, warnings := w.Run("export", "orders", "--to", dir)
		require.Regexp(t, `\nn +int +"n" +2\n`, table)
		require.Contains(t, warnings, "warning: column n is null for values that do not fit the type int: 2 in the export")
		require.Contains(t, w.Fails(exit.Conflict, "export", "orders", "--to", dir, "--json-columns=n:float"), `other JSON columns, "n:int"`)

		w.OK("append", "orders", input)
		w.OK("log", "trim", "orders", "--before", "11", "--yes")
		code, stdout, stderr := w.Run("export", "orders", "--to", dir)
		require.Equal(t, exit.Conflict, code, stderr)
		require.Regexp(t, `(?s)exported +2 entries.*trimmed +LSNs 9 to 10`, stdout)
		require.Contains(t, stderr, "warning: LSNs 9 to 10 are not in the export")
		require.Contains(t, stderr, "--strict=false")
		w.OK("export", "orders", "--to", dir, "--strict=false")
		w.OK("export", "orders", "--to", dir)
		w.OK("export", "orders", "--to", t.TempDir()) // what was trimmed before the first file is no gap

		w.OK("log", "delete", "orders", "--yes")
		w.OK("append", "orders", "--create", input)
		require.Contains(t, w.Fails(exit.Conflict, "export", "orders", "--to", dir), "another log that had the name")
	})
}

func TestExportRefusals(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		other := w.NewServer()
		w.AppendNumbers("orders", 1, 3)
		other.AppendNumbers("orders", 1, 3)
		dir := filepath.Join(t.TempDir(), "out")
		for want, args := range map[string][]string{
			"--to is missing":    {},
			"want parquet":       {"--to", dir, "--format", "csv"},
			"needs --follow":     {"--to", dir, "--flush-interval", "1s"},
			"a positive time":    {"--to", dir, "--follow", "--flush-interval", "0"},
			"the first LSN is 1": {"--to", dir, "--from", "0"},
			"unknown type":       {"--to", dir, "--json-columns=a:long"},
			"no field":           {"--to", dir, "--json-columns="},
			"is a file":          {"--to", clitest.InputFile(t, "")},
			"gone at once":       {"--to", "mem://"},
			"no bucket name":     {"--to", "s3:/lake"},
		} {
			require.Contains(t, w.Fails(exit.Usage, append([]string{"export", "orders"}, args...)...), want)
		}
		w.Fails(exit.NotFound, "export", "none", "--to", dir)
		require.NoDirExists(t, dir)

		objects := strings.TrimPrefix(w.Bucket, "file://")
		link := filepath.Join(t.TempDir(), "link")
		require.NoError(t, os.Symlink(filepath.Join(objects, "chains"), link))
		for _, to := range []string{objects, w.Bucket + "?prefix=out/", filepath.Join(objects, "out", "x"), filepath.Join(link, "out")} {
			require.Contains(t, w.Fails(exit.Conflict, "export", "orders", "--to", to), "the cluster's own bucket", to)
		}
		require.NoDirExists(t, filepath.Join(objects, "out"))
		require.Contains(t, w.Fails(exit.Conflict, "export", "orders", "--to", filepath.Dir(objects)), "not empty")

		w.OK("export", "orders", "--to", dir)
		require.Contains(t, other.Fails(exit.Conflict, "export", "orders", "--to", dir), "another cluster")
	})
}

func TestExportAroundDamage(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		home, dir := t.TempDir(), t.TempDir()
		w := base.NewEmbedded(home)
		for _, data := range []string{"first\n", "the damaged one\n", "third\n"} {
			w.OK("append", "orders", "--create", clitest.InputFile(t, data))
		}
		objects, err := filepath.Glob(filepath.Join(home, "objects", "chains", "*", "*"))
		require.NoError(t, err)
		repair := func() { t.Fatal("no object has the entry") }
		for _, object := range objects {
			data, err := os.ReadFile(object)
			require.NoError(t, err)
			if damaged := strings.Replace(string(data), "damaged", "DAMAGED", 1); damaged != string(data) {
				require.NoError(t, os.WriteFile(object, []byte(damaged), 0o600))
				repair = func() { require.NoError(t, os.WriteFile(object, data, 0o600)) }
			}
		}
		for _, w := range []*clitest.World{w.Offline(), w} {
			code, stdout, stderr := w.Run("export", "orders", "--to", dir)
			require.Equal(t, exit.DataLoss, code, stderr)
			require.Regexp(t, `lost +LSNs 2 to 2`, stdout)
			require.Len(t, exportedFiles(t, dir), 2)
		}
		repair()
		require.EqualValues(t, 1, exportReport(w, "orders", "--to", dir).Entries)
		require.Equal(t, 3, exportedUpTo(t, dir))
	})
}

func TestExportFollow(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.AppendNumbers("orders", 1, 2)
		var processes []*clitest.Process
		var dirs []string
		for _, w := range []*clitest.World{w, w.Offline()} {
			dir := t.TempDir()
			processes = append(processes, w.Go("export", "orders", "--to", dir, "--follow", "--flush-interval", "1h", "-o", "json"))
			dirs = append(dirs, dir)
			require.Eventually(t, func() bool { return len(exportedFiles(t, dir)) > 0 }, time.Minute, 5*time.Millisecond)
		}
		w.AppendNumbers("orders", 3, 3)
		for i, p := range processes {
			p.Interrupt()
			code, stdout := p.End()
			require.Zero(t, code, p.Said())
			require.Contains(t, stdout, `"tail_lsn":6`)
			require.Equal(t, 5, exportedUpTo(t, dirs[i]))
		}
	})
}

// Each pass of a follower opens the bucket again, and needs the keys again.
func TestExportFollowsEncryptedBucket(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		home, dir := t.TempDir(), t.TempDir()
		keys := node.EncryptionConfig{KeyStore: connect.FileURL(filepath.Join(home, "keys #1")), MasterKeyFile: filepath.Join(home, "master.key")}
		base.OK("key", "generate", keys.MasterKeyFile)
		w := base.Serve(node.Config{Encryption: keys})
		alone := base.At("--bucket", w.Bucket, "--key-store", keys.KeyStore, "--master-key-file", keys.MasterKeyFile)
		w.OK("log", "create", "orders", "--encrypt")
		w.AppendNumbers("orders", 1, 2)
		p := alone.Go("export", "orders", "--to", dir, "--follow", "--flush-interval", "1h")
		require.Eventually(t, func() bool { return len(exportedFiles(t, dir)) > 0 }, time.Minute, 5*time.Millisecond)
		w.AppendNumbers("orders", 3, 3)
		p.Interrupt()
		code, _ := p.End()
		require.Zero(t, code, p.Said())
		require.Equal(t, 5, exportedUpTo(t, dir))
	})
}

// TestExportKilledOnS3 kills an export whose upload hangs, and lands only after its death.
func TestExportKilledOnS3(t *testing.T) {
	testenv.FullOnly(t, "it sets variables of the environment, and so runs alone")
	s3 := clitest.NewS3(t)
	fakes3.Setenv(t)
	w := &clitest.World{T: t, Flags: []string{"--bucket", s3.BucketURL() + "&prefix=wal/", "--data-dir", t.TempDir()}}
	w.AppendNumbers("orders", 1, 5)
	require.Contains(t, w.Fails(exit.Conflict, "export", "orders", "--to", s3.BucketURL()+"&prefix=wal/out/"), "the cluster's own bucket")

	to := s3.BucketURL() + "&prefix=lake/"
	upload := s3.Hang("lake/day=")
	p := w.Start("export", "orders", "--to", to)
	clitest.WaitHanging(t, upload)
	p.Signal(os.Kill)
	code, _ := p.End()
	require.Equal(t, -1, code)
	upload.Release() // the killed upload may still arrive, as on a real store

	w.AppendNumbers("orders", 6, 2)
	require.EqualValues(t, 8, exportReport(w, "orders", "--to", to).Tail)
	store, err := drivers.Open(t.Context(), to, blobstore.Options{})
	require.NoError(t, err)
	defer store.Close()
	var names []string
	for key, err := range store.List(t.Context(), "day=", "") {
		require.NoError(t, err)
		names = append(names, strings.ReplaceAll(filepath.Base(key), "0", ""))
	}
	require.Equal(t, []string{"1-5.parquet", "6-7.parquet"}, names)
}

// TestExportKilled kills an export to a directory, and lets two at once finish it.
func TestExportKilled(t *testing.T) {
	testenv.FullOnly(t, "it exports 128 MiB")
	t.Parallel()
	const entries, entryBytes = 128, 1 << 20
	w := clitest.ServerWorld(t)
	noise := make([]byte, entries*entryBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for i := range noise {
		if noise[i] == '\n' {
			noise[i] = 0
		}
		if i%entryBytes == entryBytes-1 {
			noise[i] = '\n'
		}
	}
	w.OK("append", "orders", "--create", clitest.InputFile(t, string(noise)))

	var dir string
	for try := 1; ; try++ {
		require.LessOrEqual(t, try, 10, "every export ended before the kill")
		dir = t.TempDir()
		p := w.Start("export", "orders", "--to", dir)
		require.Eventually(t, func() bool { return len(exportedFiles(t, dir)) > 0 }, time.Minute, time.Millisecond)
		p.Signal(os.Kill)
		code, _ := p.End()
		if last := exportedUpTo(t, dir); last < entries {
			require.Equal(t, -1, code)
			t.Logf("killed after %d of %d entries", last, entries)
			break
		}
	}
	for _, p := range []*clitest.Process{w.Start("export", "orders", "--to", dir), w.Start("export", "orders", "--to", dir)} {
		code, _ := p.End()
		require.Zero(t, code, p.Said())
	}
	require.Equal(t, entries, exportedUpTo(t, dir))
}
