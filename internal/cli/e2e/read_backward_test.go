package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestReadBackward(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		value := strings.Repeat("x", 700)
		w.OK("log", "create", "a", "--entry-bytes-max", "263")
		w.OK("append", "a", clitest.InputFile(t, "1\n2\n3\n"))
		w.OK("append", "a", clitest.InputFile(t, value), "--format", "value")
		w.OK("append", "a", clitest.InputFile(t, "last"))
		read := func(flags string) []string { return strings.Fields("read a --backward " + flags) }
		for flags, want := range map[string]string{
			"":                    "last\n" + value + "\n3\n2\n1\n",
			"--limit 3":           "last\n" + value + "\n3\n",
			"--from 3":            "2\n1\n",
			"--from 4 --to 2":     "3\n2\n",
			"--where size==1":     "3\n2\n1\n",
			"--count --until -1h": "5\n",
		} {
			require.Equal(t, want, w.OK(read(flags)...), flags)
		}
		for _, flags := range []string{"--follow", "--cursor c", "--from -2", "--from earliest", "--from 2 --to 3"} {
			require.Contains(t, w.Fails(exit.Usage, read(flags)...), "--backward", flags)
		}
		require.Contains(t, w.Fails(exit.Usage, "read", "--prefix", "a", "--backward"), "--backward")
		w.ReadBothWays(func(run func(...string) (int, string, string), fromBucket bool) {
			if fromBucket {
				code, _, stderr := run(read("")...)
				require.EqualValues(t, exit.Usage, code)
				require.Contains(t, stderr, "--backward needs a server")
			}
		})
	})
}
