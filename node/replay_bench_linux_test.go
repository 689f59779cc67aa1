package node_test

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/node"
)

// This file needs no other of its package. So it can be copied into a released commit to compare with it.

const (
	replayedBytes = 512 << 20
	// replayDirEnv makes BenchmarkReplayOnce the child that replays the log in that directory.
	replayDirEnv   = "WPD_TEST_REPLAY_DIR"
	replayStoreEnv = "WPD_TEST_REPLAY_STORE"
	replayResult   = "replayed at %f MB/s with %f MiB\n"
)

// BenchmarkReplayOnce starts a process that embeds a node with default settings, and replays a log once. It reports the
// medians of that process's speed and peak RSS. "disk" begins with an empty page cache, "cached" with the whole bucket in it.
func BenchmarkReplayOnce(b *testing.B) {
	if dir := os.Getenv(replayDirEnv); dir != "" {
		replayInChild(b, dir, os.Getenv(replayStoreEnv))
		return
	}
	for _, entryBytes := range []int{1 << 10, 512 << 10} {
		b.Run(fmt.Sprint(entryBytes>>10, "KiB"), func(b *testing.B) {
			dir := b.TempDir()
			writeReplayedLog(b, dir, entryBytes)
			for _, store := range []string{"disk", "cached", "s3"} {
				b.Run(store, func(b *testing.B) { measureReplays(b, dir, store) })
			}
		})
	}
}

func replayConfig(dir string) node.Config {
	return node.Config{DataDir: filepath.Join(dir, "data"), Bucket: "file://" + filepath.Join(dir, "bucket"), GC: node.GCConfig{Interval: -1}}
}

func writeReplayedLog(b *testing.B, dir string, entryBytes int) {
	config := replayConfig(dir)
	require.NoError(b, os.Mkdir(filepath.Join(dir, "bucket"), 0o700))
	n, err := node.Open(b.Context(), config)
	require.NoError(b, err)
	log, err := n.Client().Create(b.Context(), "log", wpd.LogConfig{})
	require.NoError(b, err)
	w, err := log.Writer(b.Context())
	require.NoError(b, err)
	entry := wpd.Entry{Data: make([]byte, entryBytes)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(entry.Data) // it never fails
	for range replayedBytes / entryBytes {
		w.AppendAsync(b.Context(), entry)
	}
	require.NoError(b, w.Close())
	require.NoError(b, n.Close())
}

func measureReplays(b *testing.B, dir, store string) {
	figures := make(map[string][]float64)
	for b.Loop() {
		if store == "disk" {
			forEachObject(b, dir, dropFromPageCache)
		} else {
			forEachObject(b, dir, readFile)
		}
		speed, rss := startReplay(b, dir, store)
		figures["MB/s"] = append(figures["MB/s"], speed)
		figures["peak-RSS-MiB"] = append(figures["peak-RSS-MiB"], rss)
		if store == "disk" {
			forEachObject(b, dir, dropFromPageCache)
			began := time.Now()
			forEachObject(b, dir, readFile)
			bare := replayedBytes / 1e6 / time.Since(began).Seconds()
			figures["of-cat"] = append(figures["of-cat"], speed/bare)
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, values := range figures {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}
}

func forEachObject(b *testing.B, dir string, do func(*os.File) error) {
	require.NoError(b, filepath.WalkDir(filepath.Join(dir, "bucket"), func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close() //nolint:errcheck // read only
		return do(f)
	}))
}

func dropFromPageCache(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }

// readFile reads as cat does.
func readFile(f *os.File) error {
	buf := make([]byte, 256<<10)
	for {
		if _, err := f.Read(buf); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func startReplay(b *testing.B, dir, store string) (speed, rss float64) {
	child := exec.CommandContext(b.Context(), os.Args[0], "-test.run=^$", "-test.bench=^BenchmarkReplayOnce$", "-test.benchtime=1x")
	child.Env = append(os.Environ(), replayDirEnv+"="+dir, replayStoreEnv+"="+store)
	out, err := child.CombinedOutput()
	require.NoError(b, err, "%s", out)
	_, err = fmt.Sscanf(string(out[max(bytes.Index(out, []byte("replayed at")), 0):]), replayResult, &speed, &rss)
	require.NoError(b, err, "%s", out)
	return speed, rss
}

func replayInChild(b *testing.B, dir, store string) {
	debug.SetGCPercent(100) // Go's default, which the tests raise
	config := replayConfig(dir)
	if store == "s3" {
		files, err := filebucket.Open(filepath.Join(dir, "bucket"))
		require.NoError(b, err)
		config.Bucket = ""
		config.Store = blobstore.New(cloudmodel.New(files, cloudmodel.S3(), rand.Uint64()), blobstore.Options{})
		defer func() { require.NoError(b, config.Store.Close()) }()
	}
	n, err := node.Open(b.Context(), config)
	require.NoError(b, err)
	defer func() { require.NoError(b, n.Close()) }()
	log, err := n.Client().Log(b.Context(), "log")
	require.NoError(b, err)

	began := time.Now()
	read := 0
	for e, err := range log.Read(b.Context(), wpd.Earliest) {
		if err != nil {
			b.Fatal(err)
		}
		read += len(e.Data)
	}
	took := time.Since(began)
	require.Equal(b, replayedBytes, read)
	_, peak := telemetry.ProcessRSS()
	fmt.Printf(replayResult, replayedBytes/1e6/took.Seconds(), float64(peak)/(1<<20))
}
