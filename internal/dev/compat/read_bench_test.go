package compat_test

import (
	"bufio"
	"encoding/json"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/compat"
)

// BenchmarkRead compares reads over the loopback with those of the last release. Each version has
// its own server and client, and reads 256 MiB, more than the cache holds. They take turns.
func BenchmarkRead(b *testing.B) {
	releases := compat.Releases()
	now := buildCurrent(b)
	for _, size := range []string{"1KiB", "64KiB"} {
		b.Run(size, func(b *testing.B) {
			inTurns(b, readerOf(b, releases[len(releases)-1].Binary(b), size), readerOf(b, now, size))
		})
	}
}

// BenchmarkEmbeddedRead compares an embedded replay of 1 GiB with that of the last release whose readers
// shared their entries with the cache.
func BenchmarkEmbeddedRead(b *testing.B) {
	releases := compat.Releases()
	i := slices.IndexFunc(releases, func(r compat.Release) bool { return r.Name() == "83decb5ec0e6" })
	now := buildCurrent(b)
	reader := func(binary string) func() float64 {
		return func() float64 { return benchRead(b, binary, "--bytes", "1GiB", "--rounds", "3").MBPerS }
	}
	inTurns(b, reader(releases[i].Binary(b)), reader(now))
}

// buildCurrent builds the current wpd, so that both versions are measured as programs of their own.
func buildCurrent(b *testing.B) string {
	binary := filepath.Join(b.TempDir(), "wpd")
	out, err := exec.Command("go", "build", "-C", moduleRoot, "-buildvcs=false", "-o", binary, "./cmd/wpd").CombinedOutput()
	require.NoError(b, err, "%s", out)
	return binary
}

// inTurns reports the median MB/s of both versions, and the median of their ratios.
func inTurns(b *testing.B, released, current func() float64) {
	var before, after, ratios []float64
	for b.Loop() {
		x, y := released(), current()
		before, after, ratios = append(before, x), append(after, y), append(ratios, y/x)
	}
	for unit, v := range map[string][]float64{"released-MB/s": before, "MB/s": after, "ratio": ratios} {
		b.ReportMetric(slices.Sorted(slices.Values(v))[len(v)/2], unit)
	}
}

type readResult struct {
	Log    string  `json:"log"`
	MBPerS float64 `json:"mb_per_s"`
}

func benchRead(b *testing.B, binary string, args ...string) (result readResult) {
	out, err := command(binary, nil, append([]string{"bench", "read", "-o", "json"}, args...)...).Output()
	require.NoError(b, err)
	require.NoError(b, json.Unmarshal(out, &result))
	return result
}

// readerOf starts a server and fills a log. The result reads that, and returns the MB/s.
func readerOf(b *testing.B, binary, size string) func() float64 {
	server := command(binary, nil, "serve", "--bucket", "file://"+b.TempDir(), "--data-dir", b.TempDir(), "--listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0",
		"--log-level", "error")
	out, err := server.StderrPipe()
	require.NoError(b, err)
	require.NoError(b, server.Start())
	b.Cleanup(func() {
		require.NoError(b, server.Process.Kill())
		require.Error(b, server.Wait())
	})
	ready, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(b, err)
	require.True(b, strings.HasPrefix(ready, "ready grpc="), ready)
	addr := strings.TrimPrefix(strings.Fields(ready)[1], "grpc=")
	log := benchRead(b, binary, "--addr", addr, "--rounds", "1", "--size", size, "--bytes", "256MiB", "--keep").Log
	return func() float64 { return benchRead(b, binary, "--addr", addr, "--rounds", "1", "--reuse", log).MBPerS }
}
