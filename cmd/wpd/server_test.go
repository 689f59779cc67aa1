package main

import (
	"bufio"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// The commands about a server, against one.

func TestVersionOfServer(t *testing.T) {
	t.Parallel()
	w := clitest.BenchServer(t, false)
	require.Regexp(t, `^wpd .*\nserver v1\.2\.3 \(deadbeef\) at 127\.0\.0\.1:\d+\n$`, w.OK("version"))
	var v struct{ Server map[string]string }
	require.NoError(t, json.Unmarshal([]byte(w.OK("version", "-o", "json")), &v))
	require.Equal(t, map[string]string{"addr": w.Flags[1], "version": "v1.2.3", "commit": "deadbeef"}, v.Server)
}

// What a server tells of its bucket is what can be read from the bucket.
func TestInspectAndVerifyOfServer(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.HoldJobs()
		w.OK("append", "orders", "--create", "--if-tail", "1", clitest.InputFile(t, "one\ntwo\n")) // one batch, so one fragment
		key := firstFragment(t, w.Bucket)
		for _, args := range [][]string{{"inspect", key, "--entries"}, {"inspect", key, "--batches", "-o", "json"}, {"inspect", "cluster.json"}} {
			code, offline, stderr := w.At().Run(append(args, "--bucket", w.Bucket)...)
			require.Zero(t, code, stderr)
			require.Equal(t, offline, w.OK(args...))
		}
		require.Contains(t, w.OK("inspect", key, "--entries"), `"two"`)
		w.Fails(exit.NotFound, "inspect", "chains/0000000000000009/0000000000000001")

		type report struct {
			OK                     bool
			Objects, Bytes, Chains uint64
			Logs, Entries          uint64
			Problems               []struct{ Kind, Object string }
			NotesTotal             uint64 `json:"notes_total"`
		}
		verify := func(code int, flags ...string) (r report) {
			got, stdout, stderr := w.At().Run(append([]string{"verify", "-o", "json"}, flags...)...)
			require.Equal(t, code, got, stderr)
			require.NoError(t, json.Unmarshal([]byte(stdout), &r))
			return r
		}
		r := verify(0, w.Flags...)
		require.True(t, r.OK)
		require.EqualValues(t, 2, r.Entries)
		require.Equal(t, verify(0, "--bucket", w.Bucket), r)
		require.Regexp(t, `bucket +whole\n`, w.OK("verify"))

		path := filepath.Join(strings.TrimPrefix(w.Bucket, "file://"), key)
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		b[len(b)/2] ^= 1
		require.NoError(t, os.WriteFile(path, b, 0o600))
		r = verify(exit.DataLoss, w.Flags...)
		require.False(t, r.OK)
		require.Equal(t, key, r.Problems[0].Object)
		require.Equal(t, verify(exit.DataLoss, "--bucket", w.Bucket), r)
		w.Fails(exit.DataLoss, "verify", "--keep", "1")
		stderr := w.Fails(exit.DataLoss, "inspect", key)
		require.Contains(t, stderr, "wpd verify says")
	})
}

// firstFragment is the key of a bucket's first object that holds entries.
func firstFragment(t *testing.T, bucket string) string {
	root := strings.TrimPrefix(bucket, "file://")
	all, err := filepath.Glob(filepath.Join(root, "chains", "*", "*"))
	require.NoError(t, err)
	for _, path := range all {
		if filepath.Base(path) != "0" && strings.Trim(filepath.Base(path), "0") != "" {
			key, err := filepath.Rel(root, path)
			require.NoError(t, err)
			return filepath.ToSlash(key)
		}
	}
	t.Fatalf("no fragment among %v", all)
	return ""
}

// On a terminal a bench draws how its times went, and wpd stat says again and
// again what its columns are.
func TestOnTerminal(t *testing.T) {
	t.Parallel()
	w := clitest.BenchServer(t, true)
	screen := runOnTerminal(t, append(strings.Fields("bench append --rate 500 --duration 400ms --rounds 2 --window 1 --warmup 0 --color never"), w.Flags...)...)
	require.Contains(t, screen, "time of an entry  ── p50  ·· p99")
	require.Contains(t, screen, "┤")
	screen = runOnTerminal(t, append(strings.Fields("stat -i 100ms -n 21 --color never"), w.Flags...)...)
	require.Equal(t, 2, strings.Count(screen, "ack p99"), screen)
}

// runOnTerminal runs a command whose standard output is a terminal, and returns
// what is on it.
func runOnTerminal(t *testing.T, args ...string) string {
	master, slave := clitest.OpenTerminal(t)
	said := make(chan string)
	go func() {
		var b strings.Builder
		for in := bufio.NewScanner(master); in.Scan(); { // ends with an error when the other side is closed
			b.WriteString(strings.TrimSuffix(in.Text(), "\r") + "\n")
		}
		said <- b.String()
	}()
	var stderr strings.Builder
	code := clitest.RunTo(args, slave, &stderr)
	require.NoError(t, slave.Close())
	screen := <-said
	require.Zero(t, code, stderr.String())
	return screen
}
