package e2e

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestCompactedLog(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "p", "--compact")
		w.OK("cursor", "set", "p", "early", "earliest")
		first := clitest.InputFile(t, "apple=3\npear=4=four\nplum=2\n")
		w.OK("append", "p", first, "--key-separator", "=", "--producer", "first")
		w.OK("append", "p", clitest.InputFile(t, "4\n5\n"), "--key", "apple")
		for range 2 {
			w.OK("append", "p", "--key", "plum", "--tombstone", "-H", "by=me", "--producer", "second", "--resume")
		}
		require.Regexp(t, `uncleaned +100%`, w.OK("log", "show", "p"))
		require.Regexp(t, `(?s)UNCLEANED.*100%`, w.OK("du"))
		before := strings.SplitAfter(w.OK("read", "p", "-o", "json"), "\n")
		require.Contains(t, w.OK("gc", "run", "--wait"), "1 log by key: removed 3 entries")

		const table = "pear=4=four\napple=5\nplum\n"
		kept := w.OK("read", "p", "-o", "json")
		require.Equal(t, before[1]+before[4]+before[5], kept, "LSNs, times and headers stay")
		var apple struct{ Time string }
		require.NoError(t, json.Unmarshal([]byte(before[4]), &apple))
		bucket := w.Offline()
		for flags, want := range map[string]string{
			"":                                table,
			"--limit 2":                       "pear=4=four\napple=5\n",
			"--from 3 --limit 1":              "apple=5\n",
			"--from 3 --to 5":                 "",
			"--to 4":                          "pear=4=four\n",
			"--from -3":                       table,
			"--limit 1 --from " + apple.Time:  "apple=5\n",
			"--until " + apple.Time:           "pear=4=four\n",
			"--where lsn==5":                  "apple=5\n",
			"--where size>=0 --from 3 --to 5": "",
			"--count":                         "3\n",
		} {
			args := strings.Fields("read p --key-separator = " + flags)
			if strings.Contains(flags, "--to") || strings.Contains(flags, "--until") { // they end in the cleaned part
				args = append(args, "--strict=false")
			}
			require.Equal(t, want, w.OK(args...), flags)
			require.Equal(t, want, bucket.OK(args...), "from the bucket: %s", flags)
		}
		require.Regexp(t, `(?s)entries +3\n.*uncleaned +0%.*kept 3 entries`, w.OK("log", "show", "p"))
		require.Regexp(t, `p +\d+ +1 +7 +3 `, bucket.OK("log", "list"))
		require.NotContains(t, w.OK("cursor", "list", "p", "-o", "json"), `"trimmed":true`)
		for _, cursor := range []string{"early", "new"} {
			require.Equal(t, table, w.OK("read", "p", "--cursor", cursor, "--key-separator", "="))
			require.Empty(t, w.OK("read", "p", "--cursor", cursor))
		}
		for _, from := range []*clitest.World{w, bucket} {
			require.Contains(t, from.OK("export", "p", "--to", filepath.Join(t.TempDir(), "lake"), "-o", "json"), `"entries":3`)
		}
		require.Contains(t, w.Fails(exit.Conflict, "append", "p", first, "--key-separator", "=", "--producer", "first", "--resume"), "has removed LSN 3")

		w.OK("append", "copy", clitest.InputFile(t, kept), "--create", "--format", "json", "-H", "copied=yes")
		require.Equal(t, table, w.OK("read", "copy", "--key-separator", "="))
		w.OK("log", "set", "p", "--compact=false")
		require.Equal(t, table, w.OK("read", "p", "--key-separator", "="))
	})
}

func TestCompactionFlags(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("topic", "create", "t", "--compact", "--tombstone-age", "0", "--compact-dirty-ratio", "0", "--compact-max-lag", "1h")
		shown := w.OK("topic", "show", "t")
		for _, want := range []string{"cleanup.policy=compact\n", "delete.retention.ms=0\n", "max.compaction.lag.ms=3600000\n", "when 0% is uncleaned"} {
			require.Contains(t, shown, want)
		}
		input := clitest.InputFile(t, "a\r\n")
		for args, want := range map[string]string{
			"log set t --compact-dirty-ratio NaN":                  "from 0 to 1",
			"topic set t --compact --config cleanup.policy=delete": "both change",
			"append t IN --key=":                                   "--key is empty",
			"append t IN --key-separator =":                        `has no "="`,
			"append t IN --tombstone":                              "carriage return",
			"append t IN --key k --tombstone":                      "reads no input",
			"append t IN --key k --format json":                    "its own",
			"read t --key-separator = --format json":               "needs --format lines",
		} {
			require.Contains(t, w.Fails(exit.Usage, strings.Fields(strings.Replace(args, "IN", input, 1))...), want)
		}
		require.Contains(t, w.Fails(exit.Usage, "append", "t", clitest.InputFile(t, "=keyless\n"), "--key-separator", "="), "--format json")
		_, _, said := w.Run("append", "t", input)
		require.Contains(t, said, "never removes entries without one")
		w.OK("topic", "set", "t", "--compact=false")
		require.Regexp(t, `cleanup policy +delete`, w.OK("topic", "show", "t"))
		_, _, said = w.Run("log", "set", "t", "--tombstone-age", "1h")
		require.Contains(t, said, "no effect without --compact")
	})
}
