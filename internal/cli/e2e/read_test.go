package e2e

import (
	"bytes"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestReadPositions(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("append", "a", clitest.InputFile(t, "1\n2\n3\n"), "--create")
		// Times are told apart in microseconds; the two inputs lie further
		// apart than that, by all that happens between two commands.
		w.OK("append", "a", clitest.InputFile(t, "4\n5\n"))
		times := map[string]string{}
		for line := range strings.Lines(w.OK("read", "a", "-o", "json")) {
			var lsn int
			var at string
			_, err := fmt.Sscanf(strings.NewReplacer(`"`, " ", ",", " ").Replace(line), "{ lsn :%d  time : %s", &lsn, &at)
			require.NoError(t, err, line)
			times[strconv.Itoa(lsn)] = at
		}
		require.NotEqual(t, times["1"], times["4"])
		w.ReadBothWays(func(run func(...string) (int, string, string), offline bool) {
			for args, want := range map[string]string{
				"":                                    "12345",
				"--from earliest":                     "12345",
				"--from 1":                            "12345",
				"--from 4":                            "45",
				"--from 6":                            "",
				"--from -1":                           "5",
				"--from -99":                          "12345",
				"--from 2 --to 4":                     "23",
				"--from 2 --to 2":                     "",
				"--to 99":                             "12345",
				"--limit 2":                           "12",
				"--limit 0":                           "12345",
				"--from -2 --limit 1":                 "4",
				"--from -4 --to 4":                    "23",
				"--from " + times["1"]:                "12345",
				"--from " + times["4"]:                "45",
				"--from " + times["4"] + " --limit 1": "4",
				"--until " + times["4"]:               "123",
				"--until " + times["1"]:               "",
				"--from " + times["1"] + " --until " + times["4"] + " --limit 2": "12",
				"--from -10m":                 "12345",
				"--until -10m":                "",
				"--from -1h --until -0s":      "12345",
				"--from 2100-01-01T00:00:00Z": "",
			} {
				code, out, said := run(append([]string{"read", "a"}, strings.Fields(args)...)...)
				require.Zero(t, code, "%s: %s", args, said)
				require.Equal(t, want, strings.ReplaceAll(out, "\n", ""), args)
			}
			for args, want := range map[string]int{
				"--from 10":        exit.NotFound,
				"--from 10 --to 5": exit.Usage,
				"--from 0":         exit.Usage,
				"--from x":         exit.Usage,
				"--to 0":           exit.Usage,
				"--to -1":          exit.Usage,
				"--until x":        exit.Usage,
				"--until 5":        exit.Usage,
				"--from 2026-01-02T00:00:00Z --until 2026-01-01T00:00:00Z": exit.Usage,
				"--format xml":         exit.Usage,
				"--format whole":       exit.Usage,
				"-o yaml --format raw": exit.Usage,
				"-o json --format raw": exit.Usage,
				"extra":                exit.Usage,
			} {
				code, out, said := run(append([]string{"read", "a"}, strings.Fields(args)...)...)
				require.Equal(t, want, code, "%s: %s", args, said)
				require.Empty(t, out)
			}
			code, _, _ := run("read", "nosuch")
			require.Equal(t, exit.NotFound, code)
			for _, args := range []string{"--from tail", "--linearizable", "--max-lag 1s"} {
				code, out, said := run(append([]string{"read", "a"}, strings.Fields(args)...)...)
				if offline && args != "--from tail" {
					require.Equal(t, exit.Usage, code, said)
				} else {
					require.Zero(t, code, said)
					require.Equal(t, args == "--from tail", out == "")
				}
			}
		})
		code, _, said := w.At().Run("read", "a", "--bucket", w.Bucket, "--follow")
		require.Equal(t, exit.Usage, code, said)
		code, _, said = w.At().Run("read", "a", "--bucket", w.Bucket, "--addr", "127.0.0.1:1")
		require.Equal(t, exit.Usage, code, said)
	})
}

func TestReadTrimmed(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		w.OK("append", "a", clitest.InputFile(t, "1\n2\n3\n"), "--create")
		w.OK("log", "trim", "a", "--before", "3", "--yes")
		require.Equal(t, "3\n", w.OK("read", "a"))
		require.Equal(t, "3\n", w.OK("read", "a", "--from", "-9"))
		require.Contains(t, w.Fails(exit.NotFound, "read", "a", "--from", "2"), "LSN 2 is trimmed, the first left is 3")
	})
}

// A follower gets each entry at once.
func TestTail(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("append", "a", clitest.InputFile(t, "1\n2\n3\n"), "--create")
		last := w.Go("tail", "a", "-n", "2", "--limit", "4")
		require.Equal(t, "2", last.Line())
		require.Equal(t, "3", last.Line())
		all := w.Go("read", "a", "--follow", "--format", "json", "--to", "6")
		for range 3 {
			all.Line()
		}
		w.OK("append", "a", clitest.InputFile(t, "4"))
		require.Equal(t, "4", last.Line(), "with a newline, though it had none")
		require.Contains(t, all.Line(), `"data":"4"`)
		w.OK("append", "a", clitest.InputFile(t, "5\n"))
		require.Equal(t, "5", last.Line())
		require.Contains(t, all.Line(), `"data":"5"`)
		for _, p := range []*clitest.Process{last, all} {
			code, rest := p.End()
			require.Zero(t, code, p.Said())
			require.Empty(t, rest)
			require.Empty(t, p.Said())
		}
		w.Fails(exit.NotFound, "tail", "nosuch")
		w.Fails(exit.Usage, "tail", "a", "-n", "-1")
		w.Fails(exit.Usage, "tail", "a", "--from", "1")
	})
}

// A plain tail begins with what comes after it has started.
func TestTailFromNowOn(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	w.OK("append", "a", clitest.InputFile(t, "old\n"), "--create")
	p := w.Start("tail", "a")
	got := make(chan string, 1)
	go func() { got <- p.Line() }()
	for {
		w.OK("append", "a", clitest.InputFile(t, "new\n"))
		select {
		case line := <-got:
			require.Equal(t, "new", line)
			p.Signal(os.Interrupt)
			code, rest := p.End()
			require.Equal(t, exit.Interrupted, code, p.Said())
			require.NotContains(t, rest, "old")
			require.Regexp(t, `^read \d+ entr(y|ies); to go on: wpd read a --follow --from \d+h\w+\nwpd tail: interrupted\n$`, p.Said())
			return
		default:
		}
	}
}

// A follower whose reader has left ends without waiting for an entry that it
// could not write.
func TestTailToBrokenPipe(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	w.OK("append", "a", clitest.InputFile(t, "1\n2\n"), "--create")
	r, out, err := os.Pipe()
	require.NoError(t, err)
	defer out.Close() //nolint:errcheck // a pipe
	var said bytes.Buffer
	ended := make(chan int)
	go func() { ended <- clitest.RunTo(append([]string{"tail", "a", "-n", "1"}, w.Flags...), out, &said) }()
	b := make([]byte, 10)
	n, err := r.Read(b)
	require.NoError(t, err)
	require.Equal(t, "2\n", string(b[:n]))
	require.NoError(t, r.Close())
	select {
	case code := <-ended:
		require.Equal(t, exit.Pipe, code)
		require.Empty(t, said.String())
	case <-time.After(20 * time.Second):
		t.Fatal("it goes on, though nobody reads")
	}
}

func TestReadToBrokenPipe(t *testing.T) {
	t.Parallel()
	w := clitest.EmbeddedWorld(t, t.TempDir())
	w.OK("append", "a", clitest.InputFile(t, strings.Repeat("x", 1<<20)), "--create", "--format", "whole")
	r, out, err := os.Pipe()
	require.NoError(t, err)
	require.NoError(t, r.Close())
	defer out.Close() //nolint:errcheck // a pipe
	var said bytes.Buffer
	require.Equal(t, exit.Pipe, clitest.RunTo(append([]string{"read", "a"}, w.Flags...), out, &said))
	require.Empty(t, said.String())
}

// What is lost is told with its range, and reading goes on behind it.
func TestReadDataLoss(t *testing.T) {
	clitest.OnEmbedded(t, func(t *testing.T, w *clitest.World) {
		for i := range 3 { // each in a chain of its own
			w.OK("append", "a", clitest.InputFile(t, fmt.Sprintf("%d\n", i+1)), "--create")
		}
		u, err := url.Parse(w.Bucket)
		require.NoError(t, err)
		chains, err := filepath.Glob(filepath.Join(u.Path, "chains", "*", "*"))
		require.NoError(t, err)
		damaged := 0
		for _, name := range chains {
			b, err := os.ReadFile(name)
			require.NoError(t, err)
			if i := bytes.Index(b, []byte("\x02"+"2")); i >= 0 { // its length, shifted, and the entry
				b[i+1] ^= 0xff
				require.NoError(t, os.WriteFile(name, b, 0o600))
				damaged++
			}
		}
		require.Positive(t, damaged)
		w.ReadBothWays(func(run func(...string) (int, string, string), offline bool) {
			code, out, said := run("read", "a")
			require.Equal(t, exit.DataLoss, code, "offline %v: %s", offline, said)
			require.Equal(t, "1\n3\n", out)
			require.Contains(t, said, "[2, 3)")
			require.Contains(t, said, "log a")
			require.Contains(t, said, "1 range could not be read")
			code, out, said = run("read", "a", "--where", "lsn > 1")
			require.Equal(t, exit.DataLoss, code, "offline %v: %s", offline, said)
			require.Equal(t, "3\n", out)
			require.Contains(t, said, "[2, 3)")
			code, out, said = run("read", "a", "--from", "2999-01-01T00:00:00Z")
			require.Zero(t, code, "the loss lies before the start; offline %v: %s", offline, said)
			require.Empty(t, out)
		})
	})
}

func TestFollowEnds(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		w.OK("append", "a", clitest.InputFile(t, "x\n"), "--create")
		soon := time.Now().Add(100 * time.Millisecond).Format(time.RFC3339Nano)
		require.Equal(t, "x\n", w.OK("read", "a", "--follow", "--until", soon))
		w.ReadBothWays(func(run func(...string) (int, string, string), _ bool) {
			for _, until := range []string{"0001-01-01T00:00:00Z", "1970-01-01T00:00:00Z"} {
				code, out, said := run("read", "a", "--until", until)
				require.Zero(t, code, said)
				require.Empty(t, out)
			}
		})

		p := w.Go("tail", "a", "-n", "1")
		require.Equal(t, "x", p.Line())
		w.OK("log", "delete", "a", "--yes")
		code, _ := p.End()
		require.Equal(t, exit.NotFound, code)
		require.NotContains(t, p.Said(), "--from")
		require.Contains(t, p.Said(), "try: wpd log list")
	})
}
