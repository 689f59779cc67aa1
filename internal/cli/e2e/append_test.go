package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/entryformat/entrytest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
)

// What is appended is read back, byte for byte, in any format that can hold
// it.
func TestAppendReadRoundTrip(t *testing.T) {
	var lines strings.Builder
	for i := range 5000 {
		fmt.Fprintf(&lines, "line %d %s\n", i, strings.Repeat("é", i%50))
	}
	var length strings.Builder
	for _, e := range entrytest.StrangeEntries {
		fmt.Fprintf(&length, "%s%s", []byte{0, 0, byte(len(e.Data) >> 8), byte(len(e.Data))}, e.Data)
	}
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		for i, c := range []struct{ format, back, in string }{
			{"lines", "lines", lines.String()},
			{"lines", "lines", "one\n\n\x00\xff\r\nlast without a newline"},
			{"lines", "lines", "no newline at all"},
			{"lines", "lines", ""},
			{"lines", "lines", "\n"},
			{"length", "length", length.String()},
			{"length", "length", ""},
			{"whole", "raw", "\x00 anything\n\n"},
			{"whole", "raw", ""},
		} {
			log := fmt.Sprintf("log/%d", i)
			w.OK("append", log, clitest.InputFile(t, c.in), "--format", c.format, "--create")
			require.Equal(t, c.in, w.OK("read", log, "--format", c.back), "%+v", c)
		}
		require.Equal(t, "1\n", countOf(w, "log/8"), "nothing, as a whole, is an entry")
		require.Equal(t, "0\n", countOf(w, "log/6"))

		// Of two inputs that end without a newline, only the last one's is left
		// out.
		w.OK("append", "log/2", clitest.InputFile(t, "the second\nthe end"))
		require.Equal(t, "no newline at all\nthe second\nthe end", w.OK("read", "log/2"))
		require.Equal(t, "no newline at all\n", w.OK("read", "log/2", "--to", "2", "--follow"))
	})
}

func countOf(w *clitest.World, log string) string {
	return fmt.Sprintf("%d\n", strings.Count(w.OK("read", log, "--format", "json"), "\n"))
}

// JSON takes everything from log to log: bytes of all kinds, headers, their
// order, and keys that repeat.
func TestAppendJSONRoundTrip(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		var in strings.Builder
		for _, e := range entrytest.StrangeEntries {
			require.NoError(t, jsonlines.WriteEntry(&in, nil, &e))
		}
		w.OK("append", "a", clitest.InputFile(t, in.String()), "--format", "json", "--create")
		first := w.OK("read", "a", "-o", "json")
		w.OK("append", "b", clitest.InputFile(t, first), "--format", "json", "--create", "--compress", "zstd")
		second := strings.Split(strings.TrimSpace(w.OK("read", "b", "--format", "json")), "\n")
		require.Len(t, second, len(entrytest.StrangeEntries))
		for i, line := range second {
			got, err := jsonlines.Parse([]byte(line))
			require.NoError(t, err)
			entrytest.RequireSameEntry(t, entrytest.StrangeEntries[i], got)
			var x struct {
				LSN  uint64
				Time time.Time
			}
			require.NoError(t, json.Unmarshal([]byte(line), &x))
			require.EqualValues(t, i+1, x.LSN)
			require.False(t, x.Time.IsZero())
		}
	})
}

func TestAppendHeaders(t *testing.T) {
	clitest.OnEmbedded(t, func(t *testing.T, w *clitest.World) {
		w.OK("append", "a", clitest.InputFile(t, "x\ny"), "--create", "-H", "k=1", "--header", "k=a=b,c")
		w.OK("append", "a", clitest.InputFile(t, `{"headers":[{"key":"own","value":"o"}],"data":"z"}`), "--format", "json", "-H", "k=2")
		var got []string
		for line := range strings.Lines(w.OK("read", "a", "-o", "json")) {
			e, err := jsonlines.Parse([]byte(line))
			require.NoError(t, err)
			text := string(e.Data)
			for _, h := range e.Headers {
				text += fmt.Sprintf(" %s:%s", h.Key, h.Value)
			}
			got = append(got, text)
		}
		require.Equal(t, []string{"x k:1 k:a=b,c", "y wpd-newline:none k:1 k:a=b,c", "z own:o k:2"}, got)
		require.Equal(t, "x\ny\nz\n", w.OK("read", "a"))
		require.Contains(t, w.Fails(exit.Limit, "append", "a", clitest.InputFile(t, "x"), "-H", "k="+strings.Repeat("v", 17<<10)), "entry header bytes")
	})
}

// Every batch is told once, and they add up to the input.
func TestAppendTellsBatches(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		in := clitest.InputFile(t, strings.Repeat("an entry\n", 25_000))
		next := wpd.LSN(1)
		for range 2 {
			out := w.OK("append", "a", in, "--create", "-o", "json")
			require.Greater(t, strings.Count(out, "\n"), 24, "a batch has at most 1,000 entries")
			for line := range strings.Lines(out) {
				var a clitest.Ack
				require.NoError(t, json.Unmarshal([]byte(line), &a))
				require.Equal(t, next, a.FirstLSN)
				next += wpd.LSN(a.Count)
			}
		}
		require.EqualValues(t, 50_001, next)
		require.Equal(t, "---\nfirst_lsn: 50001\ncount: 1\n", w.OK("append", "a", clitest.InputFile(t, "x"), "-o", "yaml"))
		code, out, said := w.Run("append", "a", clitest.InputFile(t, "x\ny\n"))
		require.Zero(t, code)
		require.Empty(t, out)
		require.Regexp(t, `^appended 2 entries, LSNs \[50002, 50004\), 2 B in .*/s\n$`, said)
	})
}

// An input that pauses holds nothing back, and each acknowledgement is told at
// once.
func TestAppendFromPipe(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		p := w.Go("append", "a", "--create", "-o", "json")
		for i := range 5 {
			p.Send(fmt.Sprintf("entry %d\nthe beginning of ", i))
			require.Equal(t, clitest.Ack{FirstLSN: wpd.LSN(i + 1), Count: 1}, p.NextAck())
		}
		require.NoError(t, p.In.Close())
		require.Equal(t, clitest.Ack{FirstLSN: 6, Count: 1}, p.NextAck())
		code, rest := p.End()
		require.Zero(t, code, p.Said())
		require.Empty(t, rest)
		require.Equal(t, "entry 0\nthe beginning of entry 1\n", w.OK("read", "a", "--to", "3"))
	})
}

func TestAppendIfTail(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		in := strings.Repeat("entry\n", 2500) // several batches
		w.OK("append", "a", clitest.InputFile(t, in), "--create", "--if-tail", "1")
		said := w.Fails(exit.Conflict, "append", "a", clitest.InputFile(t, in), "--if-tail", "1")
		require.Contains(t, said, "tail is 2501, not 1")
		require.Contains(t, said, "appended 0 entries")
		w.Fails(exit.Conflict, "append", "a", clitest.InputFile(t, in), "--if-tail", "9999")
		out := w.OK("append", "a", clitest.InputFile(t, in), "--if-tail", "2501", "-o", "json")
		require.Equal(t, 3, strings.Count(out, "\n"))
		require.Equal(t, in+in, w.OK("read", "a"))
		w.OK("append", "a", clitest.InputFile(t, ""), "--if-tail", "7") // nothing to refuse
	})
}

// If another client appends between two batches of one command, the second is
// refused.
func TestAppendIfTailChains(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		p := w.Go("append", "a", "--create", "--if-tail", "1", "-o", "json")
		p.Send("one\ntwo\n")
		require.Equal(t, clitest.Ack{FirstLSN: 1, Count: 2}, p.NextAck())
		p.Send("three\n")
		require.Equal(t, clitest.Ack{FirstLSN: 3, Count: 1}, p.NextAck())
		w.OK("append", "a", clitest.InputFile(t, "other\n"))
		p.Send("four\nfive\n")
		code, rest := p.End()
		require.Equal(t, exit.Unknown, code)
		require.Empty(t, rest)
		require.Contains(t, p.Said(), "appended 3 entries, LSNs [1, 4)\nto go on: the input from its line 4 on is not stored\n")
		require.Contains(t, p.Said(), "tail is 5, not 4")
		require.Equal(t, "one\ntwo\nthree\nother\n", w.OK("read", "a"))
	})
}

// An input that is wrong somewhere is stored up to there, and the place is
// told.
func TestAppendStopsAtTheWrongPlace(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "small", "--entry-bytes-max", "10")
		for i, c := range []struct {
			format, in string
			code       int
			place      string
			stored     int
		}{
			{"lines", "a\nb\n12345678901\nc\n", exit.Unknown, "line 3 of ", 2},
			{"lines", "12345678901", exit.Limit, "line 1 of ", 0},
			{"json", `{"data":"a"}` + "\n\n" + `{"data":"b"} x`, exit.Unknown, "line 3 of ", 1},
			{"json", `{"data":"a","headers":[{"key":"k","value":"12345678"}]}`, exit.Limit, "line 1 of ", 0},
			{"length", "\x00\x00\x00\x01a\x00\x00\x00\x02b", exit.Unknown, "entry 2 of ", 1},
			{"length", "\x00\x00\x00\x01a\x00\x00\x00\x0b12345678901", exit.Unknown, "entry 2 of ", 1},
			{"whole", "12345678901", exit.Limit, "", 0},
		} {
			before := w.OK("read", "small", "--format", "json")
			file := clitest.InputFile(t, c.in)
			said := w.Fails(c.code, "append", "small", file, "--format", c.format)
			require.Contains(t, said, "appended "+output.Entries(uint64(c.stored)), "%d", i)
			require.Contains(t, said, c.place+file)
			after := w.OK("read", "small", "--format", "json")
			require.Equal(t, c.stored, strings.Count(after, "\n")-strings.Count(before, "\n"))
		}
		w.OK("append", "small", clitest.InputFile(t, "1234567890"), "--format", "whole")
		_, _, said := w.Run("append", "small", clitest.InputFile(t, "a\n1234567890"))
		require.Contains(t, said, "it is read back with a newline, though it has none")
		w.OK("log", "set", "small", "--entry-bytes-max", "11")
		w.OK("append", "small", clitest.InputFile(t, "12345678901\n"))
	})
}

func TestAppendRefuses(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		in := clitest.InputFile(t, "x\n")
		require.Contains(t, w.Fails(exit.NotFound, "append", "a", in), "try: --create makes the log")
		w.Fails(exit.NotFound, "append", "a", filepath.Join(t.TempDir(), "none"), "--create")
		require.Contains(t, w.Fails(exit.Usage, "append", "a", t.TempDir()), "is a directory")
		for args, why := range map[string]string{
			"--format xml":                      "want lines, length, json, whole or value",
			"--if-tail 0":                       "the tail of an empty log is 1",
			"--if-tail -1":                      "want a whole number, 0 or more",
			"--resume":                          "--resume needs --producer",
			"--producer=":                       "--producer is empty",
			"--producer p --resume --if-tail 1": "exclude each other",
			"--compress gzip":                   "want none, s2 or zstd",
			"-H novalue":                        "want KEY=VALUE",
			"--linger -1s":                      "must not be negative",
			"--patience -1s":                    "must not be negative",
		} {
			require.Contains(t, w.Fails(exit.Usage, append([]string{"append", "a", in}, strings.Fields(args)...)...), why)
		}
		w.Fails(exit.Usage, "append")
		w.Fails(exit.Usage, "append", "not a name", in, "--create")
		require.Contains(t, w.Fails(exit.Limit, "append", "a", in, "--create", "--producer", strings.Repeat("p", 256)), "producer name bytes")
	})
}

// Who opens a producer or an exclusive writer later takes over.
func TestAppendFenced(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		for _, c := range [][]string{{"--producer", "p"}, {"--exclusive"}} {
			log := strings.Trim(c[0], "-")
			old := w.Go(append([]string{"append", log, "--create", "-o", "json"}, c...)...)
			old.Send("old\n")
			require.Equal(t, clitest.Ack{FirstLSN: 1, Count: 1}, old.NextAck())
			w.OK(append([]string{"append", log, clitest.InputFile(t, "new\n")}, c...)...)
			old.Send("too late\n")
			code, _ := old.End()
			require.Equal(t, exit.Unknown, code, old.Said())
			require.Contains(t, old.Said(), "appended 1 entry, LSNs [1, 2)")
			require.Contains(t, old.Said(), "fenced")
			require.Equal(t, "old\nnew\n", w.OK("read", log))
		}
	})
}

func TestAppendDeletedMeanwhile(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		p := w.Go("append", "a", "--create", "-o", "json")
		p.Send("x\n")
		p.NextAck()
		w.OK("log", "delete", "a", "--yes")
		p.Send("y\n")
		code, _ := p.End()
		require.Equal(t, exit.Unknown, code, p.Said())
		require.Contains(t, p.Said(), "appended 1 entry")
		require.Contains(t, p.Said(), "deleted")
		require.NotContains(t, p.Said(), "to go on")
	})
}

func TestAppendInterrupted(t *testing.T) {
	clitest.RealWorlds(t, func(t *testing.T, w *clitest.World) {
		p := w.Start("append", "a", "--create", "-o", "json", "--producer", "p")
		p.Send("x\ny\nz")
		n := uint64(0)
		for n < 2 {
			n += p.NextAck().Count
		}
		p.Signal(os.Interrupt)
		code, _ := p.End()
		require.Equal(t, exit.Interrupted, code, p.Said())
		said := p.Said()
		require.Contains(t, said, "appended 2 entries, LSNs [1, 3)\nto go on: run the same command on the same input, with --resume\n")
		require.Contains(t, said, "wpd append: interrupted\n")
		w.OK("append", "a", clitest.InputFile(t, "x\ny\nz"), "--producer", "p", "--resume")
		require.Equal(t, "x\ny\nz", w.OK("read", "a"))
	})
}

// If the reader of the acknowledgements closes the pipe, the command ends without a message.
func TestAppendToBrokenPipe(t *testing.T) {
	t.Parallel()
	w := clitest.EmbeddedWorld(t, t.TempDir())
	r, out, err := os.Pipe()
	require.NoError(t, err)
	require.NoError(t, r.Close())
	defer out.Close() //nolint:errcheck // a pipe
	w.OK("log", "create", "a")
	var said strings.Builder
	args := append([]string{"append", "a", clitest.InputFile(t, "x\n"), "-o", "json"}, w.Flags...)
	require.Equal(t, exit.Pipe, clitest.RunTo(args, out, &said))
	require.Empty(t, said.String())
}
