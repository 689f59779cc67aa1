package e2e

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/node"
)

func TestLogRetentionFlags(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		require.Contains(t, w.OK("log", "create", "plain", "-o", "json"), `"retention_age_seconds":0,"retention_bytes":0,"holds":[],`)
		require.Regexp(t, `(?m)^retention age +no limit\nretention bytes +no limit$`, w.OK("log", "show", "plain"))

		w.OK("log", "create", "a", "--retention-age", "1w", "--retention-bytes", "10GiB")
		w.OK("log", "set", "a", "--zone", "z")
		require.Contains(t, w.Fails(exit.Usage, "log", "set", "a", "--retention-age", "-1d"), "-1d is negative")
		require.Contains(t, w.Fails(exit.Usage, "log", "set", "a", "--retention-age", "7"), "7d")
		w.Fails(exit.Usage, "log", "set", "a", "--retention-bytes", "-1")
		require.Regexp(t, `(?m)^retention age +7d\nretention bytes +10.0 GiB$`, w.OK("log", "show", "a"))

		require.Contains(t, w.OK("log", "set", "a", "--retention-bytes", "0", "-o", "json"), `"retention_age_seconds":604800,"retention_bytes":0,`)
		require.Contains(t, w.OK("log", "set", "a", "--retention-age", "0", "-o", "json"), `"retention_age_seconds":0,`)
	})
}

func TestRetentionIsEchoedInWords(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		said := func(args ...string) string {
			code, _, stderr := w.Run(append([]string{"log"}, args...)...)
			require.Zero(t, code, stderr)
			return stderr
		}
		require.Contains(t, said("create", "a", "--retention-age", "6m"), "entries of a that are older than 6 minutes will be trimmed permanently")
		require.Contains(t, said("set", "a", "--retention-bytes", "10", "-o", "json"), "entries of a beyond the newest 10 bytes will be trimmed permanently")
		require.Regexp(t, `(?s)of b .* 1 day 12 hours .* 2.00 KiB \(2,048 bytes\)`, said("fork", "a", "b", "--retention-age", "36h", "--retention-bytes", "2KiB"))
		require.NotContains(t, said("set", "a", "--retention-age", "0"), "trimmed")
	})
}

func TestLogHoldAndRelease(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		w.OK("append", "a", clitest.InputFile(t, "1\n2\n3\n4\n"), "--create")
		w.OK("log", "trim", "a", "--before", "2", "--yes")
		require.Contains(t, w.Fails(exit.NotFound, "log", "hold", "a", "audit", "--from", "1"), "LSN 1 is trimmed, the first left is 2")
		require.Contains(t, w.Fails(exit.Usage, "log", "hold", "a", "no spaces"), "hold name")
		w.Fails(exit.Usage, "log", "hold", "a", "audit", "--from", "0x10")
		w.Fails(exit.Usage, "log", "hold", "a", "audit", "--from", "18446744073709551615")
		w.Fails(exit.Usage, "log", "hold", "a")
		require.Contains(t, w.Fails(exit.NotFound, "log", "release", "a", "audit"), `no hold "audit" on log "a"`)

		_, _, said := w.Run("log", "hold", "a", "audit")
		require.Equal(t, "hold audit keeps log a from LSN 2 on\n", said)
		w.OK("log", "hold", "a", "audit", "--from", "3")
		require.Contains(t, w.OK("log", "hold", "a", "later", "--from", "010", "-o", "json"),
			`"holds":[{"name":"audit","from_lsn":3},{"name":"later","from_lsn":10}]`)
		require.Regexp(t, `(?m)^hold +audit, from LSN 3\nhold +later, from LSN 10$`, w.OK("log", "show", "a"))

		require.Contains(t, w.Fails(exit.Conflict, "log", "trim", "a", "--before", "4", "--yes"), "wpd log release a audit")
		require.Contains(t, w.Fails(exit.Conflict, "log", "delete", "a"), "wpd log release a audit")
		require.Equal(t, "2\n3\n4\n", w.OK("read", "a"))
		w.OK("log", "trim", "a", "--before", "3", "--yes")
		w.OK("log", "release", "a", "audit")
		w.OK("log", "release", "a", "later")
		w.OK("log", "delete", "a", "--yes")
	})
}

func TestLogTrimByTime(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		w.OK("append", "a", clitest.InputFile(t, "1\n2\n"), "--create")
		w.OK("append", "a", clitest.InputFile(t, "3\n"))
		var third struct{ Time time.Time }
		require.NoError(t, json.Unmarshal([]byte(w.OK("read", "a", "--from", "3", "-o", "json")), &third))
		at := third.Time.Format(time.RFC3339Nano)

		w.Fails(exit.Usage, "log", "trim", "a", "--before-time", at, "--before", "2", "--yes")
		require.Contains(t, w.Fails(exit.Usage, "log", "trim", "a", "--before-time", "30d", "--yes"), "-30d for thirty days ago")
		require.Contains(t, w.Fails(exit.Usage, "log", "trim", "a", "--before-time", at), "This drops 2 entries")
		w.OK("log", "trim", "a", "--before-time", "-1d") // nothing to confirm
		require.Equal(t, "1\n2\n3\n", w.OK("read", "a"))
		w.OK("log", "trim", "a", "--before-time", at, "--yes")
		require.Equal(t, "3\n", w.OK("read", "a"))
	})
}

func TestRetentionOnReleasedData(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"embedded", "server"} {
		t.Run(name, func(t *testing.T) {
			clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
				data := compat.ReleasedData(t)
				w := base.At("--bucket", data.Bucket, "--data-dir", data.DataDir)
				if name == "server" {
					w = base.Serve(node.Config{Bucket: data.Bucket, DataDir: data.DataDir})
				}
				log := data.Logs[0].Name
				commands := [][]string{
					{"log", "create", "new", "--retention-bytes", "1GiB"},
					{"log", "set", log, "--retention-age", "7d"},
					{"log", "hold", log, "audit"},
					{"log", "release", log, "audit"},
				}
				require.Contains(t, w.OK("log", "set", log, "--zone", "z", "-o", "json"), `"retention_age_seconds":0,`)
				for _, args := range commands {
					w.OK(args...)
				}
			})
		})
	}
}
