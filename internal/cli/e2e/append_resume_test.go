package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

func TestAppendResume(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		resume := func(in string, more ...string) []string {
			return append([]string{"append", "a", clitest.InputFile(t, in), "--create", "--producer", "p", "--resume"}, more...)
		}
		_, _, said := w.Run(resume("a\nb\n")...) // nothing is stored yet
		require.Contains(t, said, "appended 2 entries, LSNs [1, 3),")
		w.OK("append", "a", clitest.InputFile(t, "of somebody else\n"))
		_, _, said = w.Run(resume("a\nb\nc\nd")...)
		require.Contains(t, said, "appended 2 entries, LSNs [4, 6), after 2 that were stored before")
		_, _, said = w.Run(resume("a\nb\nc\nd")...)
		require.Contains(t, said, "appended 0 entries, after 4 that were stored before")
		// The last line has got its newline, and headers that were not there.
		require.Equal(t, `{"first_lsn":6,"count":1}`+"\n", w.OK(resume("a\nb\nc\nd\ne\n", "-H", "k=v", "-o", "json")...))
		require.Equal(t, "a\nb\nof somebody else\nc\nd\ne\n", w.OK("read", "a"))

		said = w.Fails(exit.Conflict, resume("a\nb\nc\nd\nother\nf\n")...)
		require.Contains(t, said, `line 5 of `)
		require.Contains(t, said, `it is not what producer p stored last, at LSN 6: "other" there, "e" in the log`)
		require.Contains(t, said, "try: give the input that producer p began with, or append this one under a new --producer name")
		require.NotContains(t, said, "to go on")
		require.Contains(t, w.Fails(exit.Conflict, resume("a\nb\n")...), "the input has 2 entries, but producer p has stored 5")
		require.Contains(t, w.Fails(exit.Conflict, resume("")...), "the input has 0 entries")

		// Without --resume the producer goes on with whatever it gets.
		w.OK("append", "a", clitest.InputFile(t, "f\n"), "--producer", "p")
		w.OK(resume("a\nb\nc\nd\ne\nf\ng\n")...)
		require.Equal(t, "f\ng\n", w.OK("read", "a", "--from", "-2"))

		w.OK("log", "trim", "a", "--before", "9", "--yes")
		said = w.Fails(exit.NotFound, resume("a\nb\nc\nd\ne\nf\ng\n")...)
		require.Contains(t, said, "can't be compared with the input")
		require.Contains(t, said, "append what is behind its first 7 entries without --resume")
	})
}

// Headers that belong to the input are compared, those of -H are not.
func TestAppendResumeComparesHeaders(t *testing.T) {
	clitest.OnEmbedded(t, func(t *testing.T, w *clitest.World) {
		entry := func(value string) string {
			return fmt.Sprintf(`{"headers":[{"key":"k","value":%q}],"data":"x"}`+"\n", value)
		}
		run := func(in string, more ...string) (int, string) {
			code, _, said := w.Run(append([]string{"append", "a", clitest.InputFile(t, in), "--create", "--format", "json", "--producer", "p", "--resume"}, more...)...)
			return code, said
		}
		code, said := run(entry("1"), "-H", "run=1")
		require.Zero(t, code, said)
		code, said = run(entry("1")+entry("2"), "-H", "run=2")
		require.Zero(t, code, said)
		code, said = run(entry("1") + entry("3"))
		require.Equal(t, exit.Conflict, code, said)
		require.Contains(t, said, "the data are the same, the headers are not")
	})
}

// An append that is killed while it runs goes on with --resume: each line is
// there once.
func TestAppendResumesAfterKill(t *testing.T) { clitest.RealWorlds(t, testAppendResumesAfterKill) }

func testAppendResumesAfterKill(t *testing.T, w *clitest.World) {
	const lines = 40_000
	var in strings.Builder
	for i := range lines {
		fmt.Fprintf(&in, "line %d\n", i)
	}
	all := in.String()
	acked := 0
	for life := range 3 {
		p := w.Start("append", "a", "--create", "-o", "json", "--producer", "p", "--resume")
		fed := make(chan struct{})
		go func() {
			defer close(fed)
			_, _ = p.In.Write([]byte(all[:len(all)*(life+1)/4])) // until it is killed
		}()
		p.NextAck()
		require.NoError(t, p.Cmd.Process.Kill())
		code, _ := p.End()
		require.Equal(t, -1, code, "it was killed")
		<-fed
		_, _, said := w.Run("append", "a", clitest.InputFile(t, ""), "--producer", "p", "--resume")
		var stored int
		_, err := fmt.Sscanf(said[strings.Index(said, "why: "):], "why: the input has 0 entries, but producer p has stored %d", &stored)
		require.NoError(t, err, said)
		require.Greater(t, stored, acked, "each life has stored something")
		require.Less(t, stored, lines)
		acked = stored
	}
	file := clitest.InputFile(t, all)
	_, _, said := w.Run("append", "a", file, "--producer", "p", "--resume")
	require.Contains(t, said, fmt.Sprintf("appended %s, ", output.Entries(uint64(lines-acked))))
	require.Equal(t, all, w.OK("read", "a"))
}

// A server that is killed and comes back is waited for, by who appends and by
// who follows; nothing is lost, and nothing is there twice.
func TestAppendOutlastsServer(t *testing.T) {
	t.Parallel()
	d := clitest.NewDevServer(t)
	d.OK("log", "create", "a")
	follower := d.Go("read", "a", "--follow", "--limit", "30000")
	p := d.Go("append", "a", "-o", "json")
	feed := func(from int) {
		var in strings.Builder
		for i := from; i < from+10_000; i++ {
			fmt.Fprintf(&in, "line %d\n", i)
		}
		p.Send(in.String())
	}
	feed(0)
	require.EqualValues(t, 1, p.NextAck().FirstLSN)
	first := follower.Line() + "\n" // it has found the server
	d.Kill()
	feed(10_000) // fits into what may be in flight
	d.Launch()
	feed(20_000)
	require.NoError(t, p.In.Close())
	code, rest := p.End()
	require.Zero(t, code, p.Said())
	require.NotEmpty(t, rest)
	code, followed := follower.End()
	require.Zero(t, code, follower.Said())
	for i, line := range strings.SplitAfter(d.OK("read", "a"), "\n")[:30_000] {
		require.Equal(t, fmt.Sprintf("line %d\n", i), line)
	}
	require.Equal(t, d.OK("read", "a"), first+followed)
}
