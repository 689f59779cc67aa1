package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestLogCommandsNameTheirTopicCommand(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		site := journalSite(t.TempDir())
		w := site.serve(base)
		input := clitest.InputFile(t, "1\n")
		w.OK("topic", "create", "t", "--partitions=2")
		w.OK("append", "t~1", input)
		for name, args := range map[string][]string{
			"append": {"append", "t", input},
			"read":   {"read", "t"},
			"tail":   {"tail", "t"},
			"export": {"export", "t", "--to", t.TempDir()},
			"show":   {"log", "show", "t"},
			"set":    {"log", "set", "t", "--zone=a"},
			"fork":   {"log", "fork", "t", "f"},
			"delete": {"log", "delete", "t", "--yes"},
		} {
			require.Contains(t, w.Fails(exit.NotFound, args...), "try: wpd topic "+name+" ", args)
		}
		require.Contains(t, w.Fails(exit.Usage, "append", "t", input, "--create"), "try: wpd topic append ")
		require.Contains(t, base.Fails(exit.NotFound, "read", "t", "--bucket", site.url("main")), "try: wpd topic read ")
		for _, args := range [][]string{{"log", "hold", "t", "h"}, {"cursor", "set", "t", "c", "earliest"}} {
			require.Contains(t, w.Fails(exit.NotFound, args...), "try: name one of its partitions\n", args)
		}
		require.NotContains(t, w.Fails(exit.NotFound, "append", "missing", input), "topic")

		w.OK("log", "create", "grown")
		w.OK("topic", "set", "grown", "--partitions=2")
		require.Contains(t, w.Fails(exit.Usage, "append", "grown", input), "try: wpd topic append ")
	})
}
