package e2e

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/wal/largevalue"
)

func TestLargeValues(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		value := strings.Repeat("0123456789", 70)
		file := clitest.InputFile(t, value)
		w.OK("log", "create", "a", "--entry-bytes-max", "263")
		w.OK("append", "a", clitest.InputFile(t, "first\n"))
		require.JSONEq(t, `{"first_lsn":6,"count":1}`, w.OK("append", "a", file, "--format", "value", "-H", "name=digits", "-o", "json"))
		w.OK("append", "a", clitest.InputFile(t, "last\n"))
		w.Fails(exit.Conflict, "append", "a", file, "--format", "value", "--if-tail", "2")
		w.Fails(exit.Usage, "append", "a", file, "--format", "value", "--key", "k")
		w.OK("topic", "create", "t", "--partitions", "2")
		overDefault := clitest.InputFile(t, strings.Repeat("x", 1<<20+1))
		require.Contains(t, w.Fails(exit.Usage, "append", "t~0", overDefault, "--format", "value"), "is a partition of a topic")

		w.ReadBothWays(func(run func(...string) (int, string, string), _ bool) {
			read := func(flags string) string {
				code, stdout, stderr := run(strings.Fields("read a " + flags)...)
				require.Zero(t, code, stderr)
				return stdout
			}
			require.Equal(t, "first\n"+value+"\nlast\n", read(""))
			require.Equal(t, read(""), read("--from -3"))
			require.Equal(t, "first\n"+value+"\n", read("--limit 2"))
			require.Equal(t, "3\n", read("--count"))
			require.Equal(t, value, read("--where size>100 --format raw"))
			require.Equal(t, string(binary.BigEndian.AppendUint32(nil, 700))+value, read("--from 6 --limit 1 --format length"))
			require.Contains(t, read("-o yaml"), "\ndata_b64: \""+base64.StdEncoding.EncodeToString([]byte(value))+"\"\n---\n")
			var entry struct {
				LSN     int
				Headers []map[string]string
				Data    []byte `json:"data_b64"`
			}
			require.NoError(t, json.Unmarshal([]byte(read("--from 3 --limit 1 -o json")), &entry))
			require.Equal(t, 6, entry.LSN)
			require.Equal(t, []map[string]string{{"key": "name", "value": "digits"}}, entry.Headers)
			require.Equal(t, value, string(entry.Data))
		})

		// A copy is whole if the value fits into an entry, and fails otherwise.
		dump := clitest.InputFile(t, w.OK("read", "a", "-o", "json"))
		w.OK("append", "b", dump, "--format", "json", "--create")
		require.Equal(t, w.OK("read", "a"), w.OK("read", "b"))
		w.OK("log", "create", "c", "--entry-bytes-max", "263")
		w.Fails(exit.Unknown, "append", "c", dump, "--format", "json")

		require.Equal(t, w.OK("read", "a"), w.OK("read", "a", "--cursor", "printed"))
		code, stdout, stderr := w.Run("read", "a", "--cursor", "run", "--exec", "cat")
		require.NotZero(t, code)
		require.Equal(t, "first\n", stdout)
		require.Contains(t, stderr, "wpd cursor set a run 7")

		// A trim cuts a value only to keep a later one that overlaps with it, which this span stands for.
		client := w.Client()
		log, err := client.Log(t.Context(), "a")
		require.NoError(t, err)
		spans := client.Service()
		require.NoError(t, spans.SetValueSpan(t.Context(), largevalue.Span{Log: log.ID(), First: 3, Last: 7}))
		w.OK("log", "trim", "a", "--before", "7", "--yes")
		code, stdout, stderr = w.Run("read", "a")
		require.Zero(t, code)
		require.Equal(t, "last\n", stdout)
		require.Contains(t, stderr, "the large value at LSN 6 is left out")
		require.Contains(t, w.Fails(exit.NotFound, "read", "a", "--from", "3"), "--from 7 goes on after the value")
		require.Regexp(t, `"trimmed":\[{"log":"a","log_id":\d+,"from_lsn":6,"to_lsn":7}`, w.OK("read", "--prefix", "a", "-o", "json"))
	})
}
