package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestWorkerPrintsEachEntryOnce(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		appendTo(w, "job/1", "a\nb\n")
		require.Equal(t, "a\nb\n", w.OK("read", "job/1", "--subscription", "s", "--order", "log"))
		require.Empty(t, w.OK("read", "job/1", "--subscription", "new", "--from", "tail"))
		require.Equal(t, "b\n", w.OK("read", "job/1", "--subscription", "last", "--from", "-1"))
		appendTo(w, "job/1", "c\n")
		for _, name := range []string{"s", "new", "last"} {
			require.Equal(t, "c\n", w.OK("read", "job/1", "--subscription", name, "--from", "1"), "only a new subscription takes the start")
		}
		require.Contains(t, w.Fails(exit.Usage, "read", "job/1", "--subscription", "s", "--order", "none"), "order")

		want := fmt.Sprintf("job/1\t%d\t1\ta\njob/1\t%[1]d\t2\tb\njob/1\t%[1]d\t3\tc\n", idOf(w, "job/1"))
		require.Equal(t, want, w.OK("read", "--prefix", "job/", "--subscription", "s"))

		value := strings.Repeat("0123456789", 70)
		w.OK("log", "create", "job/2", "--entry-bytes-max", "263")
		w.OK("append", "job/2", clitest.InputFile(t, value), "--format", "value")
		require.Equal(t, value, w.OK("read", "--prefix", "job/", "--subscription", "s", "--format", "raw"))
	})
}

func TestWorkerFollows(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		appendTo(w, "jobs", "old\n")
		follow := func() *clitest.Process {
			return w.Go("read", "jobs", "--subscription", "s", "--order", "log", "--follow")
		}
		requireEnd := func(p *clitest.Process, want int) {
			code, rest := p.End()
			require.Equal(t, want, code, p.Said())
			require.Empty(t, rest)
		}

		p := follow()
		require.Equal(t, "old", p.Line(), "a follower starts at the earliest entry too")
		p.Interrupt()
		requireEnd(p, exit.Interrupted)

		p = follow()
		appendTo(w, "jobs", "new\n")
		require.Equal(t, "new", p.Line())
		w.OK("subscription", "delete", "jobs", "s")
		requireEnd(p, exit.NotFound)

		require.NoError(t, w.Client().CloseLog(t.Context(), "jobs"))
		code, stdout, stderr := w.Run("read", "jobs", "--subscription", "s", "--order", "log", "--follow")
		require.Zero(t, code, stderr)
		require.Equal(t, "old\nnew\n", stdout)
		require.Contains(t, stderr, "the log is closed")
	})
}

// fillingDisk takes a number of writes.
type fillingDisk struct{ writes int }

func (d *fillingDisk) Write(p []byte) (int, error) {
	if d.writes == 0 {
		return 0, syscall.ENOSPC
	}
	d.writes--
	return len(p), nil
}

func TestWorkerGivesBackWhatStdoutRefuses(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		appendTo(w, "jobs", "a\nb\nc\nd\n")
		args := []string{"read", "jobs", "--subscription", "s", "--order", "log"}
		var stderr strings.Builder
		require.Equal(t, exit.Limit, w.RunTo(args, &fillingDisk{writes: 2}, &stderr), "%s", &stderr)
		require.Zero(t, subscriptionOf(w, "jobs", "s").Stuck)
		require.Equal(t, "c\nd\n", w.OK(args...))
	})
}
