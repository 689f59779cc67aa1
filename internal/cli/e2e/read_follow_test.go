package e2e

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/streams"
)

func TestFollowersFailWhenTheirTopicGrows(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("append", "t", "--create", clitest.InputFile(t, "1\n"))
		follow := func(name, cursor string, flags ...string) (all []*clitest.Process) {
			for _, args := range [][]string{
				{"tail", name},
				{"tail", name, "--where", "true"},
				{"tail", name, "--cursor", cursor},
				{"export", name, "--follow", "--flush-interval", "1s", "--to", t.TempDir()},
			} {
				all = append(all, w.Go(append(args, flags...)...))
			}
			return all
		}
		failing := follow("t", "a")
		lasting := append(follow("t~0", "b"), follow("t", "c", "--strict=false")...)
		time.Sleep(2 * time.Second)
		w.OK("topic", "set", "t", "--partitions", "3")
		time.Sleep(2 * time.Second)
		for _, p := range failing {
			require.Contains(t, p.Said(), "t~0 to t~2")
			code, _ := p.End()
			require.Equal(t, exit.Usage, code, p.Said())
		}
		for _, p := range lasting {
			require.NotContains(t, p.Said(), "why:")
		}
		require.Contains(t, w.Said("read", "t", "--strict=false"), "covers only one", "the errors advise this flag")
	})
}

func TestFollowingExportKeepsAStreamAlive(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		c := w.Client()
		imports := c.Service().Imports() // only they and HTTP give a log a time to live
		for _, name := range []string{"unread", "log", "topic"} {
			spec := importing.Spec{Name: name, Source: "a backup", First: []wpd.LSN{1}, Attributes: streams.Attributes{TTL: new(int64(2))}.String()}
			_, err := imports.Create(t.Context(), spec)
			require.NoError(t, err)
			log, err := c.Log(t.Context(), name)
			require.NoError(t, err)
			require.NoError(t, imports.Promote(t.Context(), log.ID()))
			w.AppendNumbers(name, 1, 1)
		}
		w.Go("export", "log", "--follow", "--to", t.TempDir())
		w.Go("topic", "export", "topic", "--follow", "--to", t.TempDir())
		time.Sleep(30 * time.Second)
		w.Fails(exit.NotFound, "read", "unread")
		w.RequireNumbers("log", 1)
		w.RequireNumbers("topic", 1)
	})
}

func TestTopicReadSaysHowToPassALargeValue(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		value := strings.Repeat("x", 3<<20)
		w.OK("append", "t", "--create", "--format", "value", clitest.InputFile(t, value))
		w.OK("append", "t", clitest.InputFile(t, "after\n"))
		code, _, said := w.Run("topic", "read", "t")
		require.NotEqual(t, exit.Done, code)
		advice := regexp.MustCompile(`wpd (read .*) writes the value; to go on after it: --from (\S+)`).FindStringSubmatch(said)
		require.NotNil(t, advice, said)
		require.Len(t, w.OK(strings.Fields(advice[1])...), len(value))
		require.Equal(t, "after\n", w.OK("topic", "read", "t", "--from", advice[2]))
	})
}
