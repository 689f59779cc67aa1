package e2e

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestWorkerGoesOnAfterItsCommandHasFailed(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	appendTo(w, "job/1", "bad\nbehind\n")
	appendTo(w, "job/2", "good\n")
	work := func(command string, flags ...string) []string {
		return append([]string{"read", "--prefix", "job/", "--subscription", "s", "--exec", command}, flags...)
	}

	for command, want := range map[string]string{
		"./missing.sh now":       "cannot start ./missing.sh",
		"no-such-program | cat":  "not in $PATH",
		clitest.InputFile(t, ""): "permission denied",
		"if true":                "the shell cannot run",
	} {
		require.Contains(t, w.Fails(exit.Usage, work(command)...), want)
	}
	require.Equal(t, "[]\n", w.OK("subscription", "list", "-o", "json"))

	const picky = `read job; if [ $job = bad ]; then printf 'first\nit is bad\n\n' >&2; exit 3; fi
echo $job $SUBSCRIPTION_NAME $SUBSCRIPTION_LOG $SUBSCRIPTION_LSN $SUBSCRIPTION_ATTEMPT`
	code, stdout, stderr := w.Run(work(picky, "--concurrency", "2")...)
	require.Equal(t, exit.Unexpected, code, stderr)
	require.Equal(t, "good s job/2 1 1\n", stdout)
	require.Contains(t, stderr, "first\n")
	require.Contains(t, stderr, "1 entry done and 1 failed here")
	require.Contains(t, stderr, "wpd subscription show --prefix job/ s")
	require.Equal(t, "exit status 3: it is bad", subscriptionOf(w, "--prefix", "job/", "s").StuckEntries[0].Error)

	w.OK("subscription", "reset", "--prefix", "job/", "s")
	require.Regexp(t, `^\{"log":"job/1".*"bad"\}\n\{.*"behind"\}\n$`, w.OK(work("cat", "--format", "json")...))

	w.OK("log", "create", "dead")
	appendTo(w, "job/2", "bad\n")
	w.OK("subscription", "reset", "--prefix", "job/", "s", "--max-attempts", "1", "--dead-letters", "dead")
	w.Fails(exit.Unexpected, work(picky)...)
	require.Eventually(t, func() bool { return w.OK("read", "dead") == "bad\n" }, time.Minute, 10*time.Millisecond)
}

func TestWorkerPassesLargeValuesToItsCommand(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	w.OK("log", "create", "films", "--entry-bytes-max", "100000")
	w.OK("append", "films", clitest.InputFile(t, strings.Repeat("x", 700_000)), "--format", "value")
	require.Equal(t, "700000", strings.TrimSpace(w.OK("read", "films", "--subscription", "all", "--format", "raw", "--exec", "wc -c")))
	require.Equal(t, "xx", w.OK("read", "films", "--subscription", "part", "--exec", "head -c 2"), "a command need not read its input")

	w.OK("subscription", "reset", "films", "cut", "earliest")
	w.OK("read", "films", "--subscription", "cut", "--exec", "true")
	require.Zero(t, subscriptionOf(w, "films", "cut").Backlog, "the chunks are done with their value")
}

// Only a file is whole however the worker ends.
func TestWorkersCommandReadsAFile(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	w.OK("log", "create", "jobs")
	w.OK("append", "jobs", clitest.InputFile(t, "job\n"))
	require.Equal(t, "job\n", w.OK("read", "jobs", "--subscription", "s", "--exec", "test -f /dev/stdin && cat"))
}

func TestWorkerCountsOnlyWhatHasLeftThePipe(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	appendTo(w, "jobs", "a\nb\nc\nd\n")
	for name, flags := range map[string][]string{"stdout": nil, "command": {"--exec", `[ $SUBSCRIPTION_LSN -lt 3 ] && cat || yes`}} {
		args := []string{"read", "jobs", "--subscription", name, "--order", "log"}
		script, stdout, err := os.Pipe()
		require.NoError(t, err)
		ended := make(chan int, 1)
		go func() { ended <- w.RunTo(append(args, flags...), stdout, io.Discard) }()

		_, err = io.ReadFull(script, make([]byte, len("a\nb\nc")))
		require.NoError(t, err)
		require.NoError(t, script.Close())
		require.Equal(t, exit.Pipe, <-ended, name)
		require.NoError(t, stdout.Close())
		require.Zero(t, subscriptionOf(w, "jobs", name).Stuck, name)
		require.Equal(t, "c\nd\n", w.OK(args...), name)
	}
}

func TestWorkerFinishesItsCommandsAtASignal(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	appendTo(w, "jobs", "a\nb\n")
	gate := filepath.Join(t.TempDir(), "gate")
	start := func(name string) *clitest.Process {
		command := `echo begun; until [ -e ` + gate + ` ]; do sleep 0.02; done; cat`
		p := w.Start("read", "jobs", "--subscription", name, "--order", "log", "--follow", "--exec", command)
		require.Equal(t, "begun", p.Line())
		return p
	}

	p := start("twice")
	p.Signal(os.Interrupt)
	p.Signal(syscall.SIGTERM)
	code, rest := p.End() // it waits for the command too, which has the same stdout
	require.Equal(t, exit.Interrupted, code, p.Said())
	require.Empty(t, rest)

	p = start("once")
	p.Signal(syscall.SIGTERM)
	require.Eventually(t, func() bool { return strings.Contains(p.Said(), "waiting for") }, time.Minute, time.Millisecond)
	require.NoError(t, os.WriteFile(gate, nil, 0o600))
	code, rest = p.End()
	require.Equal(t, exit.Interrupted, code, p.Said())
	require.Equal(t, "a\n", rest)
	require.Equal(t, "b\n", w.OK("read", "jobs", "--subscription", "once"))
}
