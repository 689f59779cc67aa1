package main

import (
	"bytes"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestExitCodesOfCommandLines(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args   string
		code   int
		stderr string // must be in it
	}{
		{"", 0, ""},
		{"--help", 0, ""},
		{"version", 0, ""},
		{"bench append --help", 0, ""},
		{"nonsense", 2, "unknown command \"nonsense\" for \"wpd\"\n"},
		{"apend x", 2, `unknown command "apend" for "wpd"; did you mean append?`},
		{"log lst", 2, `unknown command "lst" for "wpd log"; did you mean list?`},
		{"version extra", 2, "try: wpd version --help"},
		{"version --nonsense", 2, "unknown flag: --nonsense\n"},
		{"read a --folow", 2, "unknown flag: --folow; did you mean --follow?"},
		{"read a --limit -1", 2, `--limit is "-1"; want a whole number, 0 or more`},
		{"health --wait 5", 2, `--wait is "5"; want a duration such as 30s`},
		{"bench append --sync=perhaps", 2, `--sync is "perhaps"; want true or false`},
		{"bench append --producers x", 2, `--producers is "x"; want a whole number`},
		{"version -o xml", 2, "want table or json"},
		{"version --color maybe", 2, "want auto or always or never"},
		{"bench append --size 31", 2, "want 32 to"},
		{"bench append --size 9MiB", 2, "want 32 to"},
		{"bench append --size 1xb", 2, "is no number of bytes"},
		{"bench append --bytes -1", 2, "out of range"},
		{"bench append --logs 0", 2, "--logs"},
		{"bench append --producers 0", 2, "--producers"},
		{"bench append --rounds 0", 2, "--rounds"},
		{"bench append --rate 10 --sync", 2, "exclude each other"},
		{"bench append --duration -1s", 2, "negative"},
		{"bench append --in-flight 1KiB --size 2KiB", 2, "less than one entry"},
		{"bench append --bucket file:///nowhere", 2, "go together"},
		{"bench append --bucket nonsense://x --data-dir /x", 2, "unknown scheme"},
		{"bench append --embedded --addr 127.0.0.1:1", 2, "--embedded and --addr exclude each other"},
		{"bench append --addr 127.0.0.1:1 --bucket mem://", 2, "--bucket is for an embedded node"},
		{"bench append --addr 127.0.0.1:1 --window 65", 2, "1 to 64"},
		{"bench append --addr ,", 2, "--addr is empty"},
		{"bench append --keep", 2, "--keep is about a server"},
		{"bench append --addr 127.0.0.1:1", 5, "127.0.0.1:1: connect: connection refused"},
		{"bench followers --addr 127.0.0.1:1", 5, "127.0.0.1:1: connect: connection refused"},
		{"bench followers --followers 0", 2, "--followers"},
		{"bench failover --leading 1.1", 2, "want 0 to 1"},
		{"bench followers --per-connection 201", 2, "--per-connection"},
		{"bench followers --duration 0", 2, "--duration"},
		{"bench all --daemon --addr 127.0.0.1:1", 2, "exclude each other"},
		{"bench all --daemon --bucket mem://", 2, "exclude each other"},
		{"bench append --prices create=x", 2, "is no price"},
		{"bench append --prices create=0x1p2", 2, "is no price"},
		{"stat -i 1ms", 2, "--interval"},
		{"stat --addr 127.0.0.1:1", 5, "127.0.0.1:1: connect: connection refused"},
		{"status --addr 127.0.0.1:1", 5, "127.0.0.1:1: connect: connection refused"},
		{"status --addr nonsense", 2, "want host:port"},
		{"version --addr 127.0.0.1:1", 5, "127.0.0.1:1: connect: connection refused"},
		{"health --wait -1s", 2, "--wait"},
		{"health --addr nonsense", 2, "want host:port"},
		{"inspect --addr 127.0.0.1:1 --bucket mem:// cluster.json", 2, "exclude each other"},
		{"inspect --addr 127.0.0.1:1 cluster.json", 5, "127.0.0.1:1: connect: connection refused"},
		{"verify --addr 127.0.0.1:1 --bucket mem://", 2, "exclude each other"},
		{"verify --addr 127.0.0.1:1", 5, "127.0.0.1:1: connect: connection refused"},
		{"verify --keep 0", 2, "--keep"},
		{"verify --bucket mem:// --timeout -1s", 2, "--timeout"},
		{"verify --bucket mem:// --timeout 1ns", 5, "deadline"},
		{"inspect --bucket mem:// --timeout 1ns cluster.json", 5, "deadline"},
		{"bench tail --rate 0", 2, "--rate"},
		{"bench read --duration 1s", 2, "--duration"},
		{"bench all --scale 0", 2, "--scale"},
		{"demo /does/not/exist", 3, "no such file"},
		{"demo a b", 2, "at most 1 arg"},
	} {
		t.Run(c.args, func(t *testing.T) {
			code, _, stderr := clitest.Run(strings.Fields(c.args)...)
			require.Equal(t, c.code, code, stderr)
			require.Contains(t, stderr, c.stderr)
			if code == 0 {
				require.Empty(t, stderr)
			} else {
				require.Regexp(t, `^wpd.*: .*\n  why: .*\n(  try: .*\n)?$`, stderr)
			}
		})
	}
}

func TestBrokenPipeIsQuiet(t *testing.T) {
	t.Parallel()
	require.False(t, exit.IsBrokenPipe(&net.OpError{Err: os.NewSyscallError("write", syscall.EPIPE)}), "a connection is no output of ours")
	r, w, err := os.Pipe()
	require.NoError(t, err)
	require.NoError(t, r.Close())
	defer w.Close() //nolint:errcheck // a pipe
	var stderr bytes.Buffer
	require.Equal(t, exit.Pipe, clitest.RunTo([]string{"version"}, w, &stderr))
	require.Empty(t, stderr.String())
}
