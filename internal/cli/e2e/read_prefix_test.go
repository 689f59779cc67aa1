package e2e

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/streams"
)

var positionInAdvice = regexp.MustCompile(`to go on: --from ([\w-]+)`)

// saidPosition returns the position that a read has printed on stderr.
func saidPosition(t *testing.T, stderr string) string {
	match := positionInAdvice.FindStringSubmatch(stderr)
	require.NotNil(t, match, stderr)
	return match[1]
}

// prefixObject is an entry or a position of wpd read --prefix -o json.
type prefixObject struct {
	Log      string    `json:"log"`
	LogID    wpd.LogID `json:"log_id"`
	LSN      wpd.LSN   `json:"lsn"`
	Data     string    `json:"data"`
	DataB64  string    `json:"data_b64"`
	Position string    `json:"position"`
	CaughtUp bool      `json:"caught_up"`
}

// prefixObjects returns the entries of an output, and its last line, which must be a position.
func prefixObjects(t *testing.T, stdout string) (entries []prefixObject, last prefixObject) {
	for line := range strings.Lines(stdout) {
		last = prefixObject{}
		require.NoError(t, json.Unmarshal([]byte(line), &last), line)
		if last.Position == "" {
			entries = append(entries, last)
		}
	}
	require.NotEmpty(t, last.Position, stdout)
	return entries, last
}

func appendTo(w *clitest.World, log, lines string) {
	w.OK("append", log, "--create", clitest.InputFile(w.T, lines))
}

func idOf(w *clitest.World, log string) wpd.LogID {
	return clitest.ObjectOf[struct{ ID wpd.LogID }](w, "log", "show", log).ID
}

func readPrefix(w *clitest.World, flags ...string) (code int, stdout, stderr string) {
	return w.Run(append([]string{"read", "--prefix", "account/"}, flags...)...)
}

func TestReadPrefix(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		appendTo(w, "account/1", "<ä>\nno newline")
		appendTo(w, "other", "x\n")
		one := idOf(w, "account/1")
		code, stdout, stderr := readPrefix(w)
		require.Zero(t, code, stderr)
		require.Equal(t, fmt.Sprintf("account/1\t%d\t1\t<ä>\naccount/1\t%[1]d\t2\tno newline\n", one), stdout)
		require.Contains(t, stderr, "read 2 entries and caught up")
		require.Equal(t, "<ä>no newline", w.OK("read", "--prefix", "account/", "--format", "raw"))
		require.Contains(t, w.OK("read", "--prefix", "account/", "-o", "yaml"), fmt.Sprintf("---\nlog: account/1\nlog_id: %d\nlsn: 1\n", one))
		require.Equal(t, "3\n", w.OK("read", "--prefix", "", "--count"))

		none, tail := prefixObjects(t, w.OK("read", "--prefix", "account/", "--from", "tail", "-o", "json"))
		require.Empty(t, none)
		require.True(t, tail.CaughtUp)
		w.OK("append", "account/2", "--create", "--key-separator", "=", clitest.InputFile(t, "k=new\n"))
		two := idOf(w, "account/2")
		for _, from := range []string{saidPosition(t, stderr), tail.Position} {
			entries, last := prefixObjects(t, w.OK("read", "--prefix", "account/", "--from", from, "--format", "json"))
			require.Equal(t, []prefixObject{{Log: "account/2", LogID: two, LSN: 1, Data: "new"}}, entries)
			require.True(t, last.CaughtUp)
		}
		require.Equal(t, fmt.Sprintf("account/2\t%d\t1\tk:new\n", two), w.OK("read", "--prefix", "account/", "--where", `text == "new"`, "--key-separator", ":"))
		count := clitest.ObjectOf[struct {
			Matched, Scanned int
			Position         string
		}](w, "read", "--prefix", "account/", "--where", "lsn == 1", "--count")
		require.Equal(t, 2, count.Matched)
		require.Equal(t, 3, count.Scanned)
		require.Empty(t, w.OK("read", "--prefix", "account/", "--from", count.Position))

		require.Contains(t, w.Fails(exit.Usage, "read", "--prefix", "other", "--from", tail.Position), "prefix")
		require.Contains(t, w.Fails(exit.Usage, "read", "--prefix", "account/", "--from", "nonsense"), "position")
	})
}

func TestReadPrefixInStepsOfItsLimit(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		appendTo(w, "account/1", "a\nb\nc\n")
		appendTo(w, "account/2", "d\ne\nf\ng\n")
		for _, limit := range []int{1, 2, 3} {
			from := "earliest"
			for want := range slices.Chunk([]byte("abcdefg"), limit) {
				code, stdout, stderr := readPrefix(w, "--limit", fmt.Sprint(limit), "--from", from, "--format", "raw")
				require.Zero(t, code, stderr)
				require.Equal(t, string(want), stdout)
				require.NotContains(t, stderr, "come again")
				from = saidPosition(t, stderr)
			}
		}
	})
}

func TestReadPrefixNamesNoPositionBeyondItsOutput(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		appendTo(w, "account/1", "a\nb\nc\n")
		code, stdout, stderr := readPrefix(w, "--limit", "1", "--where", "lsn > 1", "-o", "json")
		require.Zero(t, code, stderr)
		require.Regexp(t, `"lsn":2,[^\n]*\n$`, stdout, "a position line covers all entries before it")
		require.Contains(t, stderr, "1 entry will come again")
		require.Equal(t, "bc", w.OK("read", "--prefix", "account/", "--from", saidPosition(t, stderr), "--format", "raw"))

		_, _, stderr = readPrefix(w, "--limit", "3", "--follow")
		require.Empty(t, w.OK("read", "--prefix", "account/", "--from", saidPosition(t, stderr)))

		for failure, want := range map[error]int{syscall.EPIPE: exit.Pipe, syscall.ENOSPC: exit.Limit} {
			for _, flags := range []string{"", "--follow", "--limit 1", "-o json"} {
				var said bytes.Buffer
				require.Equal(t, want, w.RunTo(strings.Fields("read --prefix account/ "+flags), refusingWriter{failure}, &said), flags)
				require.NotContains(t, said.String(), "--from")
			}
		}
	})
}

type refusingWriter struct{ err error }

func (w refusingWriter) Write([]byte) (int, error) { return 0, w.err }

func TestFollowPrefix(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		appendTo(w, "account/1", "old\n")
		lines := w.Go("read", "--prefix", "account/", "--follow")
		require.Regexp(t, `^account/1\t\d+\t1\told$`, lines.Line())
		objects := w.Go("read", "--prefix", "account/", "--follow", "--from", "tail", "-o", "json")
		for !strings.Contains(objects.Line(), `"caught_up":true`) {
		}
		appendTo(w, "account/2", "new\n")
		require.Regexp(t, `^account/2\t\d+\t1\tnew$`, lines.Line())
		require.Contains(t, objects.Line(), `"data":"new"`)
		require.Contains(t, lines.Said(), "caught up")

		lines.Interrupt()
		code, _ := lines.End()
		require.Equal(t, exit.Interrupted, code)
		objects.Interrupt()
		code, rest := objects.End()
		require.Equal(t, exit.Interrupted, code)
		_, last := prefixObjects(t, rest)
		appendTo(w, "account/1", "later\n")
		for _, from := range []string{saidPosition(t, lines.Said()), last.Position} {
			require.Equal(t, "later", w.OK("read", "--prefix", "account/", "--from", from, "--format", "raw"))
		}

		require.Contains(t, w.Fails(exit.Unknown, "read", "--prefix", "account/", "--follow", "--timeout", "5s"), "printed 3 entries")
		w.Fails(exit.Unavailable, "read", "--prefix", "account/", "--follow", "--timeout", "5s", "--from", "tail")
	})
}

func TestReadPrefixWarnsOfMissedDeletions(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		put := func(line string) {
			w.OK("append", "account/1", "--key-separator", "=", clitest.InputFile(t, line))
			w.OK("gc", "run", "--wait")
		}
		w.OK("log", "create", "account/1", "--compact", "--tombstone-age", "1s", "--compact-dirty-ratio", "0.01")
		put("a=1\nb=1\n")
		_, _, stderr := readPrefix(w)
		w.OK("append", "account/1", "--key", "a", "--tombstone")
		put("b=2\n")
		time.Sleep(time.Minute)
		put("b=3\n")

		position := saidPosition(t, stderr)
		code, _, stderr := readPrefix(w, "--from", position)
		require.Equal(t, exit.Conflict, code, stderr)
		require.Contains(t, stderr, "strict=false")

		code, stdout, stderr := readPrefix(w, "--from", position, "-o", "json", "--strict=false")
		require.Zero(t, code, stderr)
		require.Contains(t, stderr, "may have missed deletions in log account/1")
		require.Contains(t, stdout, `"missed_deletions":["account/1"]`)
	})
}

// positionAtEnd reads account/ to its end.
func positionAtEnd(w *clitest.World, flags ...string) string {
	code, _, stderr := readPrefix(w, flags...)
	require.Zero(w.T, code, stderr)
	return positionInAdvice.FindStringSubmatch(stderr)[1]
}

func TestReadPrefixResumesExactlyAfterCompaction(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		appendTo(w, "account/1", "old\n")
		appendTo(w, "account/2", "old\n")
		positions := []string{positionAtEnd(w), positionAtEnd(w, "--from", "tail")}
		for i := range 6 {
			appendTo(w, "account/1", fmt.Sprintln(i))
		}
		w.OK("gc", "run", "--wait")
		for _, from := range positions {
			code, stdout, stderr := readPrefix(w, "--from", from, "--format", "raw")
			require.Zero(t, code, stderr)
			require.Equal(t, "012345", stdout)
			require.NotContains(t, stderr, "warning")
		}
	})
}

func TestReadPrefixStopsAtUnreadEntriesThatWereTrimmed(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "account/1", "--retention-age", "2s")
		appendTo(w, "account/1", "read\n")
		position := positionAtEnd(w)
		appendTo(w, "account/1", "gone\ngone\n")
		time.Sleep(time.Minute)
		w.OK("gc", "run", "--wait")
		w.OK("log", "set", "account/1", "--retention-age", "0")
		appendTo(w, "account/1", "third\n")

		code, stdout, stderr := readPrefix(w, "--from", position)
		require.Equal(t, exit.NotFound, code, stderr)
		require.Empty(t, stdout)
		require.Contains(t, stderr, `log "account/1"`)
		advice := regexp.MustCompile(`--from (\S+) goes on after them; --strict=false --from (\S+) goes on`).FindStringSubmatch(stderr)
		require.NotNil(t, advice, stderr)
		require.Equal(t, "third", w.OK("read", "--prefix", "account/", "--from", advice[1], "--format", "raw"))

		code, stdout, stderr = readPrefix(w, "--strict=false", "--from", advice[2], "--format", "raw")
		require.Zero(t, code, stderr)
		require.Equal(t, "third", stdout)
		require.Regexp(t, `warning: .* of log "account/1" .*were trimmed`, stderr)
		require.Regexp(t, `"trimmed":\[{"log":"account/1",[^}]*"to_lsn":4}`, w.OK("read", "--prefix", "account/", "--strict=false", "--from", position, "-o", "json"))

		require.Equal(t, "third", w.OK("read", "--prefix", "account/", "--format", "raw"), "a first pass begins with what is left")
	})
}

func TestReadPrefixTellsOfDeletedAndExpiredLogs(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		imports := w.Client().Service().Imports() // only they and HTTP give a log a time to live
		attributes := streams.Attributes{TTL: new(int64(100))}.String()
		_, err := imports.Create(t.Context(), importing.Spec{Name: "account/expired", Source: "a backup", First: []wpd.LSN{1}, Attributes: attributes})
		require.NoError(t, err)
		expired := idOf(w, "account/expired")
		require.NoError(t, imports.Promote(t.Context(), expired))
		appendTo(w, "account/done", "read\n")
		position := positionAtEnd(w)
		appendTo(w, "account/expired", "unread\n")
		appendTo(w, "account/deleted", "unread\n")
		deleted := idOf(w, "account/deleted")
		require.NoError(t, w.Client().Delete(t.Context(), "account/deleted"))
		require.NoError(t, w.Client().Delete(t.Context(), "account/done"))
		time.Sleep(5 * time.Minute)
		w.Fails(exit.NotFound, "read", "account/expired")
		appendTo(w, "account/1", "new\n")

		code, stdout, stderr := readPrefix(w, "--from", position, "--format", "raw")
		require.Zero(t, code, stderr)
		require.Equal(t, "new", stdout)
		require.Contains(t, stderr, fmt.Sprintf("warning: log account/deleted (id %d) was deleted", deleted))
		require.Contains(t, stderr, fmt.Sprintf("warning: log account/expired (id %d) was deleted", expired))
		require.NotContains(t, stderr, "account/done")
		_, _, stderr = readPrefix(w, "--from", saidPosition(t, stderr))
		require.NotContains(t, stderr, "warning")

		code, stdout, stderr = readPrefix(w, "--from", position, "-o", "json")
		require.Zero(t, code, stderr)
		require.Empty(t, stderr)
		require.Equal(t, 1, strings.Count(stdout, fmt.Sprintf(`{"log":"account/deleted","log_id":%d}`, deleted)), stdout)
		require.Contains(t, w.OK("read", "--prefix", "account/", "--from", position, "-o", "yaml"), "deleted_logs:")
	})
}

func TestReadPrefixWithValuesAndLosses(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		home := t.TempDir()
		w := base.NewEmbedded(home)
		whole := strings.Repeat("whole", 100)
		w.OK("log", "create", "account/1", "--entry-bytes-max", "263")
		w.OK("append", "account/1", "--format", "value", clitest.InputFile(t, whole))
		appendTo(w, "account/1", "the missing one\n")
		appendTo(w, "account/1", "last\n")
		entries, _ := prefixObjects(t, w.OK("read", "--prefix", "account/", "-o", "json"))
		require.Len(t, entries, 3)
		require.Equal(t, "account/1", entries[0].Log)
		require.Equal(t, base64.StdEncoding.EncodeToString([]byte(whole)), entries[0].DataB64)

		removeChainObjects(t, home, "the missing one")
		code, stdout, stderr := readPrefix(w, "--format", "raw")
		require.Equal(t, exit.DataLoss, code, stderr)
		require.Equal(t, whole+"last", stdout)
		require.Contains(t, stderr, "log account/1: ")
		require.Empty(t, w.OK("read", "--prefix", "account/", "--from", saidPosition(t, stderr)))
	})
}

func TestReadPrefixLeavesOutAValueWithALostChunk(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		home := t.TempDir()
		w := base.NewEmbedded(home)
		w.OK("log", "create", "account/1", "--entry-bytes-max", "263")
		_, start := prefixObjects(t, w.OK("read", "--prefix", "account/", "-o", "json"))
		w.OK("append", "account/1", "--format", "value", clitest.InputFile(t, strings.Repeat("x", 600)+"the end"))
		appendTo(w, "account/1", "last\n")
		removeChainObjects(t, home, "the end")
		for _, from := range []string{"earliest", start.Position} {
			code, stdout, stderr := readPrefix(w, "--from", from, "--format", "raw")
			require.Equal(t, exit.DataLoss, code, stderr)
			require.Equal(t, "last", stdout)
			require.Regexp(t, `the large value at LSN \d+ of log account/1 is left out`, stderr)
		}
	})
}

// removeChainObjects removes the objects of an embedded node's chains that contain a text.
func removeChainObjects(t *testing.T, home, text string) {
	objects, err := filepath.Glob(filepath.Join(home, "objects", "chains", "*", "*"))
	require.NoError(t, err)
	for _, path := range objects {
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		if bytes.Contains(data, []byte(text)) {
			require.NoError(t, os.Remove(path))
		}
	}
}

func TestReadPrefixNeedsAGrant(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		rootFile := clitest.InputFile(t, "a-root-token-for-a-test")
		server := base.Serve(node.Config{Bucket: "mem://", Auth: node.AuthConfig{RootTokenFile: rootFile}})
		with := func(file string) *clitest.World {
			return server.At(slices.Concat(server.Flags, []string{"--token-file", file})...)
		}
		appendTo(with(rootFile), "account/1", "a\n")
		_, secret, err := server.Node.Client().CreateToken(t.Context(), "reader", wpd.TokenConfig{Allow: []string{"read:account/*"}})
		require.NoError(t, err)
		reader := with(clitest.InputFile(t, secret))
		require.Equal(t, "a", reader.OK("read", "--prefix", "account/", "--format", "raw"))
		require.Contains(t, reader.Fails(exit.NotAllowed, "read", "--prefix", "acc"), "read:acc*")

		follower := reader.Go("read", "--prefix", "account/", "--follow")
		require.Contains(t, follower.Line(), "account/1")
		with(rootFile).OK("token", "revoke", "reader")
		code, _ := follower.End()
		require.Equal(t, exit.NotAllowed, code, follower.Said())
		require.Empty(t, with(rootFile).OK("read", "--prefix", "account/", "--from", saidPosition(t, follower.Said())))
	})
}

// A new flag of wpd read must be tested with --prefix, or be refused.
func TestEveryReadFlagWorksWithAPrefixOrIsRefused(t *testing.T) {
	tested := strings.Fields("prefix from follow limit where count format key-separator strict linearizable")
	tested = append(tested, strings.Fields("subscription concurrency lease order max-attempts dead-letters")...) // with the workers
	ofTheConnection := regexp.MustCompile(`^(addr|bucket|data-dir|journal-dir|context|timeout|key-store|master-key-.*|tls.*|token-file|unsafe-.*)$`)
	values := map[string]string{"bool": "true", "duration": "1s"}
	cmd, _, err := cli.New(nil, io.Discard, io.Discard).Find([]string{"read"})
	require.NoError(t, err)
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if slices.Contains(tested, f.Name) || ofTheConnection.MatchString(f.Name) {
				return
			}
			value, ok := values[f.Value.Type()]
			if !ok {
				value = "1"
			}
			require.Contains(t, w.Fails(exit.Usage, "read", "--prefix", "a", "--"+f.Name+"="+value), "--"+f.Name+" does not work with --prefix")
		})
		for args, says := range map[string]string{
			"a --prefix a":          "exclude each other",
			"--prefix a*":           "without a wildcard",
			"--prefix a --from 7":   "only for one log",
			"--prefix a --from -1h": "only for one log",
			"--prefix a --from=":    "want earliest, tail, or a position",
		} {
			require.Contains(t, w.Fails(exit.Usage, strings.Fields("read "+args)...), says)
		}
		require.Contains(t, w.Offline().Fails(exit.Usage, "read", "--prefix", "a"), "needs a server or --data-dir")
	})
}
