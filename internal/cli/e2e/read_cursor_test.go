package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestFollowingCursorPassesMarkersAndAbortedEntries(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		ctx := t.Context()
		client := w.Client()
		log, err := client.Create(ctx, "a", wpd.LogConfig{})
		require.NoError(t, err)
		other, err := client.Create(ctx, "b", wpd.LogConfig{})
		require.NoError(t, err)
		followers := map[string]string{"plain": "", "single": "--batch 1 --exec cat", "command": "--exec cat", "filtered": "--where true"}
		for name, flags := range followers {
			w.Go(strings.Fields("read a --follow --cursor " + name + " " + flags)...)
		}

		entries := []wpd.Entry{{Data: []byte("x")}}
		tooLarge := []wpd.Entry{{Data: make([]byte, 2<<20)}}
		for i, others := range [][]wpd.Entry{entries, tooLarge} { // the second append is aborted
			_, err := client.AppendAtomic(ctx, wpd.Atomic{Parts: []wpd.Part{{Log: log, Entries: entries}, {Log: other, Entries: others}}})
			require.Equal(t, i == 1, err != nil, err)
			afterMarker := wpd.LSN(2*i + 3)
			for name := range followers {
				require.Eventually(t, func() bool {
					cursor, err := log.Cursor(ctx, name)
					return err == nil && cursor.Next == afterMarker
				}, 30*time.Second, 10*time.Millisecond, "cursor %s does not get to LSN %d", name, afterMarker)
			}
		}
	})
}

// interruptDuringExec interrupts a read, but not its command, while that has the first of two entries.
// It requires the usual end of an interrupted read, and returns the entries that the cursor has not passed.
func interruptDuringExec(t *testing.T, w *clitest.World, start func(...string) *clitest.Process, interrupt func(*clitest.Process), flags ...string) string {
	t.Helper()
	w.OK("append", "a", clitest.InputFile(t, "first\nsecond\n"), "--create")
	hold := filepath.Join(t.TempDir(), "hold")
	require.NoError(t, os.WriteFile(hold, nil, 0o600))
	defer os.Remove(hold) //nolint:errcheck // it is left only if the test fails
	command := fmt.Sprintf("cat; while [ -e '%s' ]; do sleep 0.01; done", hold)

	p := start(append([]string{"read", "a", "--cursor", "c", "--batch", "1", "--exec", command}, flags...)...)
	require.Equal(t, "first", p.Line())
	interrupt(p)
	require.NoError(t, os.Remove(hold))
	code, rest := p.End()
	require.Equal(t, exit.Interrupted, code, p.Said())
	require.Equal(t, "wpd read: interrupted\n", p.Said())

	left := w.OK("read", "a", "--cursor", "c")
	require.Equal(t, "second\n", rest+left, "each entry is handed over once")
	return left
}

func TestInterruptDuringExecCommitsTheBatch(t *testing.T) {
	for _, follow := range []string{"--follow=false", "--follow"} {
		t.Run(follow, func(t *testing.T) {
			clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
				left := interruptDuringExec(t, w, w.Go, (*clitest.Process).Interrupt, follow)
				require.Equal(t, "second\n", left, "no command starts after an interrupt")
			})
		})
	}
}

// A signal arrives at some time after it was sent, so only a follower is sure to be running still.
func TestSignalDuringExec(t *testing.T) {
	for _, signal := range []os.Signal{os.Interrupt, syscall.SIGTERM} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			w := clitest.ServerWorld(t)
			interruptDuringExec(t, w, w.Start, func(p *clitest.Process) { p.Signal(signal) }, "--follow")
		})
	}
}

func TestInterruptDoesNotHideAFailedCommit(t *testing.T) {
	w := clitest.ServerWorld(t)
	w.OK("append", "a", clitest.InputFile(t, "first\nsecond\n"), "--create")
	hold := filepath.Join(t.TempDir(), "hold")
	require.NoError(t, os.WriteFile(hold, nil, 0o600))
	defer os.Remove(hold) //nolint:errcheck // it is left only if the test fails
	command := fmt.Sprintf("cat; while [ -e '%s' ]; do sleep 0.01; done", hold)

	p := w.Go("read", "a", "--cursor", "c", "--batch", "1", "--exec", command)
	require.Equal(t, "first", p.Line())
	w.OK("cursor", "set", "a", "c", "earliest") // fences the reader
	p.Interrupt()
	require.NoError(t, os.Remove(hold))
	code, _ := p.End()
	require.Equal(t, exit.Conflict, code, p.Said())
	require.Contains(t, p.Said(), "commit cursor c at LSN 2")
}
