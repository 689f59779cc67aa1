package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestListingsFailWithoutTheLeader(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		cli := clitest.OnHost(t, c.Net.Host(testcluster.ClientHost)).At("--addr", c.Node(1).Addr())
		cli.OK("log", "create", "shop/kept")
		cli.OK("log", "snapshot", "save", "shop/kept", clitest.InputFile(t, "state"), "--through", "0")
		cli.OK("log", "create", "gone")
		cli.OK("log", "delete", "gone", "--yes")
		rows := map[string]string{
			"topic list": "shop..kept", "topic show shop..kept": "shop..kept", "trash list": "gone", "log snapshot list shop/kept": "5 B",
		}
		for command, row := range rows {
			require.Contains(t, cli.OK(strings.Fields(command)...), row, command)
		}

		c.Kill(0, 2)
		for command, row := range rows {
			args := strings.Fields(command)
			began := time.Now()
			said := cli.Fails(exit.Unavailable, args...)
			require.Less(t, time.Since(began), 10*time.Second, command)
			require.Contains(t, said, "--linearizable=false", command)
			require.Equal(t, 1, strings.Count(said, "try again"), said)
			require.NotContains(t, said, "why: unavailable")
			require.Contains(t, cli.OK(append(args, "--linearizable=false")...), row, command)
		}
		for _, prefix := range []string{"shop/", "none/"} {
			began := time.Now()
			code, _, said := cli.Run("log", "list", prefix)
			require.Equal(t, exit.Unavailable, code, said)
			require.Less(t, time.Since(began), 10*time.Second, prefix)
		}
		for _, command := range []string{"read shop/kept", "topic read shop..kept"} {
			require.Contains(t, cli.Said(strings.Fields(command+" --strict=false")...), "may lack acknowledged entries", command)
		}
		require.NotContains(t, cli.Fails(exit.Unavailable, "export", "shop/kept", "--to", t.TempDir()), "--linearizable", "it has no such flag")
	})
}
