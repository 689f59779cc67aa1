package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

const (
	requestLines = "{\"status\":500}\n{\"status\":200}\nplain\n{}\n{\"status\":503}\n{\"status\":\"x\"}\n"
	serverErrors = "json.status >= 500"
)

func TestReadWhere(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		w.OK("append", "a", clitest.InputFile(t, requestLines), "--create")
		w.ReadBothWays(func(run func(...string) (int, string, string), offline bool) {
			read := func(args ...string) (string, string) {
				code, out, said := run(append([]string{"read", "a"}, args...)...)
				require.Zero(t, code, "offline %v: %s", offline, said)
				return out, said
			}
			out, said := read("--where", serverErrors)
			require.Equal(t, "{\"status\":500}\n{\"status\":503}\n", out)
			require.Equal(t, "warning: the filter compares json.status with a number, but at LSN 6 it is a string\n"+
				"matched 2 of 6 entries; skipped 1 without a needed field, 1 not JSON, 1 with a value of the wrong type or range\n", said)
			out, _ = read("--where", serverErrors, "--from", "2", "--limit", "1")
			require.Equal(t, "{\"status\":503}\n", out)
			out, said = read("--where", `time > timestamp("2020-01-01T00:00:00Z") && size < 6`, "--count")
			require.Equal(t, "2\n", out)
			require.Empty(t, said)
			out, _ = read("--count")
			require.Equal(t, "6\n", out)
			out, _ = read("--where", serverErrors, "--count", "-o", "json")
			require.JSONEq(t, `{"matched":2,"scanned":6,"scanned_bytes":63,"missing_field":1,"not_json":1,"failed":1}`, out)
		})
		require.Contains(t, w.Fails(exit.Usage, "read", "none", "--where", "size > 1 && status == 1"), `line 1, column 13, at "status == 1"`)
		require.Contains(t, w.Fails(exit.Usage, "tail", "a", "--where", "size >"), "column 7")
		w.Fails(exit.Usage, "read", "a", "--where", "")
		w.Fails(exit.Usage, "read", "a", "--count", "--cursor", "c")
	})
}

func TestReadWhereWarnsBeforeItMovesACursor(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("append", "a", clitest.InputFile(t, requestLines), "--create")
		w.OK("append", "a", clitest.InputFile(t, "{\"late\":1}\n"))
		code, _, said := w.Run("read", "a", "--cursor", "c", "--where", "json.late == 2")
		require.Zero(t, code, said)
		require.NotContains(t, said, "warning")

		p := w.Go("read", "a", "--cursor", "d", "--follow", "--where", "json.staus == 500")
		require.Eventually(t, func() bool {
			_, out, _ := w.Run("cursor", "list", "a", "-o", "json")
			return strings.Count(out, `"next_lsn":8`) == 2 && strings.Contains(p.Said(), "wpd cursor set a d 1 undoes")
		}, time.Minute, 50*time.Millisecond)
		require.Contains(t, p.Said(), "warning: no entry that the filter has examined has json.staus\n")
	})
}

func TestReadWhereFollows(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		add := func(lines string) { w.OK("append", "a", clitest.InputFile(t, lines), "--create") }
		add(requestLines)
		require.Equal(t, "2\n", w.OK("tail", "a", "-n", "6", "--to", "7", "--where", serverErrors, "--count"))

		p := w.Go("read", "a", "--cursor", "c", "--follow", "--where", serverErrors, "--batch", "1", "--exec", "echo $CURSOR_FROM")
		require.Equal(t, "1", p.Line())
		require.Equal(t, "5", p.Line())
		add("{}\n{}\n")
		require.Eventually(t, func() bool {
			_, out, _ := w.Run("cursor", "list", "a", "-o", "json")
			return strings.Contains(out, `"next_lsn":9`)
		}, time.Minute, 50*time.Millisecond, "the cursor moves while nothing matches")
		p.Interrupt()
		p.End()
		require.Contains(t, p.Said(), "matched 2 of 8 entries")

		add("{\"status\":501}\n{\"status\":502}\n")
		require.Equal(t, "{\"status\":501}\n", w.OK("read", "a", "--cursor", "c", "--where", serverErrors, "--limit", "1"))
		require.Equal(t, "{\"status\":502}\n", w.OK("read", "a", "--cursor", "c"))
	})
}
