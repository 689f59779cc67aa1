package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestLogCommands(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		code, out, said := w.Run("log", "list")
		require.Zero(t, code)
		require.Empty(t, out)
		require.Contains(t, said, "there is no such log")

		code, out, said = w.Run("log", "create", "orders")
		require.Zero(t, code)
		require.Empty(t, out)
		require.Equal(t, "created log orders, id 1\n", said)
		require.Contains(t, w.Fails(exit.Conflict, "log", "create", "orders"), "log exists")
		var info map[string]any
		require.NoError(t, json.Unmarshal([]byte(w.OK("log", "create", "photos/cats", "--entry-bytes-max", "2MiB", "-o", "json")), &info))
		require.EqualValues(t, 2<<20, info["entry_bytes_max"])
		w.Fails(exit.Usage, "log", "create", "no spaces")
		w.Fails(exit.Usage, "log", "create")
		require.Contains(t, w.Fails(exit.Limit, "log", "create", "x", "--entry-bytes-max", "9MiB"), "9MiB is over the limit of 8MiB")
		w.Fails(exit.Limit, "log", "create", "x", "--entry-bytes-max", "4TiB")
		w.Fails(exit.Usage, "log", "create", "x", "--entry-bytes-max", "x")

		w.OK("append", "orders", clitest.InputFile(t, "1\n2\n3\n"))
		out = w.OK("log", "show", "orders", "-o", "json")
		require.Equal(t, 1, strings.Count(out, "\n"))
		info = nil
		require.NoError(t, json.Unmarshal([]byte(out), &info))
		for key, want := range map[string]any{"name": "orders", "id": 1.0, "first_lsn": 1.0, "tail_lsn": 4.0, "entry_bytes_max": float64(1 << 20)} {
			require.Equal(t, want, info[key], key)
		}
		require.Positive(t, info["bytes"])
		require.Equal(t, 4.0, info["extents"].([]any)[0].(map[string]any)["to_lsn"])
		out = w.OK("log", "show", "orders")
		require.Regexp(t, `(?m)^LSNs +\[1, 4\)$`, out)
		require.Regexp(t, `(?m)^entry limit +1.00 MiB \(default\)$`, out)
		require.Contains(t, w.OK("log", "show", "photos/cats", "-o", "json"), `"extents":[]`)
		w.Fails(exit.NotFound, "log", "show", "nosuch")

		out = w.OK("log", "list")
		require.Regexp(t, `^name +id +first +tail +entries +bytes +created\norders +1 +1 +4 +3 +\d.* B +20.*Z\nphotos/cats +2 +1 +1 +0 +0 B +20.*Z\n$`, out)
		require.Equal(t, 2, strings.Count(w.OK("log", "list", "-o", "json"), "\n"))
		require.True(t, strings.HasPrefix(w.OK("log", "list", "ph", "-o", "json"), `{"name":"photos/cats","id":2,`))
		require.Equal(t, 2, strings.Count(w.OK("log", "list", "-o", "yaml"), "---\nname: "))

		w.OK("log", "set", "orders", "--entry-bytes-max", "100")
		require.Contains(t, w.OK("log", "set", "orders", "--entry-bytes-max", "200", "-o", "json"), `"entry_bytes_max":200,`)
		w.OK("log", "set", "orders", "--entry-bytes-max", "0")
		require.Contains(t, w.OK("log", "show", "orders"), "1.00 MiB (default)")
		require.Contains(t, w.Fails(exit.Usage, "log", "set", "orders"), "nothing to set")
		w.Fails(exit.NotFound, "log", "set", "nosuch", "--entry-bytes-max", "1")
		require.Contains(t, w.OK("log", "create", "hot", "--dedicated", "-o", "json"), `"dedicated":true`)
		require.NotContains(t, w.OK("log", "set", "hot", "--dedicated=false", "-o", "json"), `"dedicated":true`)
	})
}

func TestLogTrimAndDelete(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("append", "a", clitest.InputFile(t, "1\n2\n3\n"), "--create")
		said := w.Fails(exit.Usage, "log", "trim", "a", "--before", "2")
		require.Regexp(t, `This drops 1 entry \(\d+ B\) of log a, LSNs \[1, 2\), and there is no terminal to ask at; add --yes`, said)
		require.Equal(t, "1\n2\n3\n", w.OK("read", "a"))
		code, out, said := w.Run("log", "trim", "a", "--before", "2", "--yes")
		require.Zero(t, code)
		require.Empty(t, out)
		require.Equal(t, "trimmed 1 entry of log a, LSNs [1, 2)\nundo: within 1 day, with: wpd trash restore a --as NEW\n"+
			"space: for 1 day, the trash also keeps what retention and cleaning remove from a, so they free no space; to end that sooner: wpd trash purge a\n", said)
		require.Equal(t, "2\n3\n", w.OK("read", "a"))
		_, _, said = w.Run("log", "trim", "a", "--before", "2") // nothing to ask
		require.Equal(t, "nothing to trim: log a starts at LSN 2\n", said)
		require.Contains(t, w.OK("log", "trim", "a", "--before", "4", "--yes", "-o", "json"), `"first_lsn":4,"tail_lsn":4,`)
		require.Contains(t, w.Fails(exit.NotFound, "log", "trim", "a", "--before", "5", "--yes"), "beyond the durable tail 4")
		w.Fails(exit.Usage, "log", "trim", "a", "--before", "0", "--yes")
		w.Fails(exit.Usage, "log", "trim", "a", "--yes")
		w.Fails(exit.NotFound, "log", "trim", "nosuch", "--before", "1", "--yes")

		w.OK("log", "create", "b")
		require.Contains(t, w.Fails(exit.Usage, "log", "delete", "a"), "add --yes")
		require.Contains(t, w.OK("log", "delete", "a", "-y", "-o", "json"), `{"name":"a","id":1,`)
		w.OK("log", "rm", "b", "--yes")
		w.Fails(exit.NotFound, "log", "delete", "a", "--yes")
		require.Empty(t, w.OK("log", "list"))
	})
}

func TestLogTrimSaysWhatItKeepsOfAValue(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "a")
		w.OK("append", "a", clitest.InputFile(t, "1\n"))
		w.OK("append", "a", clitest.InputFile(t, strings.Repeat("v", 2<<20)), "--format", "value")
		const kept = "LSNs [1, 2); [2, 11) stay for a large value"
		require.Contains(t, w.Fails(exit.Usage, "log", "trim", "a", "--before", "11"), kept)
		code, _, said := w.Run("log", "trim", "a", "--before", "11", "--yes")
		require.Zero(t, code)
		require.Contains(t, said, "trimmed 1 entry of log a, "+kept)
		require.Len(t, w.OK("read", "a", "--format", "raw"), 2<<20)
	})
}

func TestLogProducers(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		in := clitest.InputFile(t, "1\n2\n3\n")
		w.OK("append", "a", in, "--create")
		code, out, said := w.Run("log", "producers", "a")
		require.Zero(t, code)
		require.Empty(t, out)
		require.Contains(t, said, "no named producers")
		w.OK("append", "a", in, "--producer", "beta")
		w.OK("append", "a", in, "--producer", "alpha")
		w.OK("append", "a", in, "--producer", "alpha")
		w.OK("append", "a", clitest.InputFile(t, ""), "--producer", "idle")
		require.Regexp(t, `^name +epoch +last sequence +last LSN +time
alpha +2 +6 +12 +20\S+Z
beta +1 +3 +6 +20\S+Z
idle +1 +0 +- +-
$`, w.OK("log", "producers", "a"))
		lines := strings.Split(w.OK("log", "producers", "a", "-o", "json"), "\n")
		require.Len(t, lines, 4)
		require.Regexp(t, `^\{"name":"alpha","id":\d+,"epoch":2,"last_sequence":6,"last_lsn":12,"time":"20.*Z"\}$`, lines[0])
		require.Regexp(t, `^\{"name":"idle","id":\d+,"epoch":1,"last_sequence":0,"last_lsn":0\}$`, lines[2])
		w.Fails(exit.NotFound, "log", "producers", "nosuch")
	})
}

// Without a server, the exit code is 5, and the error says what to do.
func TestNoServer(t *testing.T) {
	t.Setenv(connect.AddrEnv, "127.0.0.1:1")
	for _, args := range []string{
		"log list", "log show a", "log create a", "log delete a --yes", "read a", "tail a", "append a /dev/null", "log producers a",
	} {
		code, out, said := clitest.Run(strings.Fields(args)...)
		require.Equal(t, exit.Unavailable, code, said)
		require.Empty(t, out)
		require.Regexp(t, `^wpd .*: unavailable\n  why: 127.0.0.1:1: .*connection refused\n  try: start a server: wpd dev; or .*--addr.*WPD_ADDR\n$`, said)
	}
}
