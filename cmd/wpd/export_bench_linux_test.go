package main

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/tools/export"
)

// BenchmarkExport times wpd read and wpd export of 1 GiB in turns. The server and every command
// have a process of their own, so that the peak RSS is the export's.
func BenchmarkExport(b *testing.B) {
	rnd := rand.NewChaCha8([32]byte{})
	words := strings.Fields("the order was paid by card and shipped from our north south warehouse to a customer who asked for gift wrap")
	order := func(size int) func([]byte) []byte {
		return func(dst []byte) []byte {
			n := rnd.Uint64()
			dst = fmt.Appendf(dst, `{"id":"%016x","status":%d,"amount":%d.%02d,"note":"`, n, 200+n%4*100, n>>8%1000, n>>20%100)
			for len(dst) < size {
				dst = append(append(dst, words[rnd.Uint64()%uint64(len(words))]...), ' ')
			}
			return append(dst[:size-2], `"}`...)
		}
	}
	b.Run("1KiB", func(b *testing.B) { benchmarkExport(b, order(1024)) })
	b.Run("1KiB-columns", func(b *testing.B) { benchmarkExport(b, order(1024), "--json-columns") })
	b.Run("80B", func(b *testing.B) { benchmarkExport(b, order(80)) })
	b.Run("4MiB-random", func(b *testing.B) {
		benchmarkExport(b, func(dst []byte) []byte {
			dst = slices.Grow(dst, 4<<20)[:4<<20]
			_, _ = rnd.Read(dst)
			return dst
		})
	})
}

func benchmarkExport(b *testing.B, entry func(dst []byte) []byte, flags ...string) {
	const total = 1 << 30
	dir := b.TempDir()
	addr := startBenchServer(b, filepath.Join(dir, "server"))
	command := func(args ...string) *exec.Cmd { return exec.Command(os.Args[0], append(args, "--addr", addr)...) }

	require.NoError(b, command("log", "create", "log", "--entry-bytes-max", "4MiB").Run())
	appending := command("append", "log", "--format", "length")
	pipe, err := appending.StdinPipe()
	require.NoError(b, err)
	require.NoError(b, appending.Start())
	in := bufio.NewWriterSize(pipe, 1<<20) // Flush returns the errors of its writes
	var data []byte
	var entries uint64
	for bytes := 0; bytes < total; bytes += len(data) {
		data = entry(data[:0])
		_, _ = in.Write(binary.BigEndian.AppendUint32(in.AvailableBuffer(), uint32(len(data))))
		_, _ = in.Write(data)
		entries++
	}
	require.NoError(b, in.Flush())
	require.NoError(b, pipe.Close())
	require.NoError(b, appending.Wait())

	var reads, exports, ratios []float64
	var rss int64
	var r export.Report
	for b.Loop() {
		began := time.Now()
		require.NoError(b, command("read", "log").Run())
		read := total / 1e6 / time.Since(began).Seconds()

		to := filepath.Join(dir, "export")
		exporting := command(append([]string{"export", "log", "--to", to, "-o", "json"}, flags...)...)
		began = time.Now()
		out, err := exporting.Output()
		exported := total / 1e6 / time.Since(began).Seconds()
		require.NoError(b, err)
		require.NoError(b, json.Unmarshal(out, &r))
		require.Equal(b, entries, r.Entries)
		require.Zero(b, r.NotJSON)
		require.NoError(b, os.RemoveAll(to))
		reads, exports, ratios = append(reads, read), append(exports, exported), append(ratios, exported/read)
		rss = max(rss, int64(exporting.ProcessState.SysUsage().(*syscall.Rusage).Maxrss))
	}
	for unit, values := range map[string][]float64{"read-MB/s": reads, "export-MB/s": exports, "export/read": ratios} {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], unit)
	}
	b.ReportMetric(float64(rss)/1024, "RSS-MiB")
	b.ReportMetric(float64(r.FileBytes)/(1<<20), "files-MiB")
	b.ReportMetric(0, "ns/op")
}

// startBenchServer runs wpd dev until the benchmark ends, and returns its address.
func startBenchServer(b *testing.B, dir string) (addr string) {
	server := exec.Command(os.Args[0], "dev", "--dir", dir, "--listen", "127.0.0.1:0", "--http-listen", "none")
	stderr, err := server.StderrPipe()
	require.NoError(b, err)
	require.NoError(b, server.Start())
	b.Cleanup(func() {
		require.NoError(b, server.Process.Kill())
		_ = server.Wait() // killed
	})
	var said string
	for lines := bufio.NewScanner(stderr); !strings.Contains(said, "\nready"); said += "\n" + lines.Text() {
		require.True(b, lines.Scan(), said)
	}
	go func() { _, _ = io.Copy(io.Discard, stderr) }()
	return regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(said)
}
