package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/node"
)

func TestAppendAtomic(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		atomic := func(in string, more ...string) []string {
			return append([]string{"append", "a", clitest.InputFile(t, in), "--create", "--atomic"}, more...)
		}
		require.Contains(t, w.Fails(exit.Limit, atomic(strings.Repeat("x\n", 1001))...), "line 1001 of ")
		require.Contains(t, w.Fails(exit.Limit, atomic(strings.Repeat(strings.Repeat("x", 1<<20)+"\n", 5))...), "--atomic stores one batch")
		w.Fails(exit.Usage, atomic(`{"data":"a"}`+"\nbroken\n", "--format", "json")...)
		w.Fails(exit.Conflict, atomic("a\nb\n", "--if-tail", "7")...)
		w.OK(atomic("")...)
		require.Empty(t, w.OK("read", "a"))

		in := strings.Repeat(strings.Repeat("a", 999)+"\n"+strings.Repeat("b", 999)+"\n", 500) // several chunks
		require.Equal(t, `{"first_lsn":1,"count":1000}`+"\n", w.OK(atomic(in, "-o", "json", "--producer", "p")...))
		require.Empty(t, w.OK(atomic(in, "-o", "json", "--producer", "p", "--resume")...))
		require.Equal(t, in, w.OK("read", "a"))
	})
}

func TestAppendWarns(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		said := func(log, in string, more ...string) string {
			code, _, said := w.Run(append([]string{"append", log, clitest.InputFile(t, in), "--create"}, more...)...)
			require.Zero(t, code, said)
			return said
		}
		require.NotContains(t, said("p", "a\n", "--producer", "p"), "warning")
		require.NotContains(t, said("p", "a\n", "--producer", "p", "--resume"), "warning")
		require.Contains(t, said("p", "a\n", "--producer", "p"), "warning: producer p has stored 1 entry before; without --resume")

		all := ""
		for _, in := range []string{"\xff\xfea\x00\n", "a\x00b\x00\n", "\x00a\x00\n"} {
			require.Contains(t, said("text", in), "looks like UTF-16")
			all += in
		}
		require.NotContains(t, said("text", "\ufeffa\r\n"), "warning")
		require.Equal(t, all+"\ufeffa\r\n", w.OK("read", "text"))

		said("json", "\ufeff"+`{"data":{"id":1}}`+"\r\n\ufeff"+`{"data":"b"}`, "--format", "json")
		require.Equal(t, `{"id":1}`+"\nb\n", w.OK("read", "json"))
	})
}

func TestLogReleaseExclusive(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		in := clitest.InputFile(t, "x\n")
		w.OK("append", "a", in, "--create", "--exclusive")
		require.Contains(t, w.Fails(exit.Conflict, "append", "a", in), "wpd log release a --exclusive")
		require.Contains(t, w.OK("log", "show", "a", "-o", "json"), `"exclusive":true`)
		w.Fails(exit.Usage, "log", "release", "a")
		w.Fails(exit.Usage, "log", "release", "a", "hold", "--exclusive")
		require.Contains(t, w.OK("log", "release", "a", "--exclusive", "-o", "json"), `"exclusive":false`)
		w.OK("append", "a", in)
	})
}

// Closed writers do not count on the data of the first release either.
func TestWritersOnReleasedData(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		data := compat.ReleasedData(t)
		config := node.Config{Bucket: data.Bucket, DataDir: data.DataDir}
		config.Log.AnonymousProducersMax = 1
		w := base.Serve(config)
		in := clitest.InputFile(t, "x\n")
		for range 3 {
			w.OK("append", "new", in, "--create")
		}
		w.OK("append", "new", in, "--exclusive")
		w.OK("log", "release", "new", "--exclusive")
		w.OK("append", "new", in)
		require.Equal(t, strings.Repeat("x\n", 5), w.OK("read", "new"))
	})
}
