package main

import (
	"encoding/json"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/node"
)

// shownStatus is a part of what wpd status prints for programs.
type shownStatus struct {
	State, Bucket, Version string
	Logs                   uint64
	Listeners              []struct{ Addr string }
	GC                     any
	Rates                  nodestats.Rates `json:"now"`
	Totals                 struct {
		Entries uint64 `json:"appended_entries"`
		Creates uint64
	} `json:"since_start"`
	Cost struct {
		Dollars *float64 `json:"request_dollars_per_month"`
	}
}

func TestStatusOfServer(t *testing.T) {
	t.Parallel()
	w := clitest.BenchServer(t, false)
	w.OK("append", "orders", "--create", clitest.InputFile(t, "one\ntwo\n"))
	var s shownStatus
	require.NoError(t, json.Unmarshal([]byte(w.OK("status", "-o", "json")), &s))
	require.Equal(t, "serving", s.State)
	require.Equal(t, w.Bucket, s.Bucket)
	require.Equal(t, "v1.2.3", s.Version)
	require.EqualValues(t, 1, s.Logs)
	require.EqualValues(t, 2, s.Totals.Entries)
	require.Positive(t, s.Totals.Creates)
	require.Positive(t, s.Rates.RSS)
	require.Equal(t, w.Flags[1], s.Listeners[0].Addr)
	require.Len(t, s.Listeners, 2)
	require.Nil(t, s.GC)
	table := w.OK("status")
	require.Contains(t, table, "logs       1\n")
	require.Contains(t, table, "2 entries, ")
	require.Contains(t, w.OK("status", "-o", "yaml"), "\nlogs: 1\n")
}

func TestHealthOfServer(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	addr := l.Addr().String()
	require.NoError(t, l.Close())
	w := &clitest.World{T: t, Flags: []string{"--addr", addr}}
	code, stdout, stderr := w.Run("health")
	require.Equal(t, exit.Unavailable, code)
	require.Empty(t, stderr)
	require.Regexp(t, `^not serving  `+addr+`: .*connection refused\n$`, stdout)
	code, stdout, _ = w.Run("health", "--wait", "250ms", "-o", "json")
	require.Equal(t, exit.Unavailable, code)
	require.Regexp(t, `^\{"status":"not_serving","addr":"`+addr+`","why":".*refused"\}\n$`, stdout)

	p := w.Go("health", "--wait", "30s")
	dir := t.TempDir()
	n, err := node.Open(t.Context(), node.Config{Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node"), Listen: addr})
	require.NoError(t, err)
	code, stdout = p.End()
	require.Zero(t, code, p.Said())
	require.Equal(t, "serving  "+addr+"\n", stdout)
	require.NoError(t, n.Close())
	code, _, _ = w.Run("health")
	require.Equal(t, exit.Unavailable, code)
}

// wpd stat sees what is appended meanwhile, and Ctrl-C ends it without a word.
func TestStatOfServer(t *testing.T) {
	t.Parallel()
	w := clitest.BenchServer(t, false)
	require.Len(t, strings.Split(w.OK("stat", "-i", "100ms", "-n", "2"), "\n"), 4)

	p := w.Go("stat", "-i", "100ms", "-o", "json")
	var r nodestats.Rates
	require.NoError(t, json.Unmarshal([]byte(p.Line()), &r))
	require.Zero(t, r.EntriesPerS)
	require.Positive(t, r.Seconds)
	w.OK("append", "orders", "--create", clitest.InputFile(t, "one\ntwo\n"))
	for r.EntriesPerS == 0 {
		require.NoError(t, json.Unmarshal([]byte(p.Line()), &r))
	}
	require.Positive(t, r.AckP50)
	require.Positive(t, r.CreatesPerS)
	p.Interrupt()
	code, _ := p.End()
	require.Equal(t, exit.Interrupted, code)
	require.Empty(t, p.Said())
}

// A server that goes away ends wpd stat with the exit code for that.
func TestStatOfServerThatEnds(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		p := w.Go("stat", "-i", "100ms")
		p.Line()
		require.NoError(t, w.Node.Close())
		code, _ := p.End()
		require.Equal(t, exit.Unavailable, code, p.Said())
		require.Contains(t, p.Said(), "unavailable")
	})
}

func TestStatusTakesPrices(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		require.Contains(t, w.OK("status"), notice.NoPrices)
		require.NotNil(t, clitest.ObjectOf[shownStatus](w, "status", "--prices", "s3").Cost.Dollars)
		w.Fails(exit.Usage, "status", "--prices", "oss")
	})
}
