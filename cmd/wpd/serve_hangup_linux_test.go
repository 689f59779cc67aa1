package main

import (
	"bufio"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestHangupReloads(t *testing.T) {
	t.Parallel()
	const before, after = "the-first-root-token", "the-second-root-token"
	root, file := clitest.InputFile(t, before), clitest.InputFile(t, "close_timeout: 40s\n")
	s := clitest.Serve(t, "serve", "--bucket", "mem://", "--config", file, "--root-token-file", root).WaitReady()
	reload := func(token, settings, want string) {
		t.Helper()
		require.NoError(t, os.WriteFile(root, []byte(token), 0o600))
		require.NoError(t, os.WriteFile(file, []byte(settings), 0o600))
		s.Signal(syscall.SIGHUP)
		s.WaitSaid(want)
	}
	as := func(token string) *clitest.World {
		return &clitest.World{T: t, Flags: []string{"--addr", s.GRPC, "--token-file", clitest.InputFile(t, token)}}
	}
	reload(after, "close_timeout: 50s\nlog_level: debug\nbucket: file:///overridden\n", "msg=reloaded\n")
	require.Contains(t, s.Said(), "from=info to=debug")
	require.Contains(t, s.Said(), "need a restart\" settings=[close_timeout]\n")
	as(before).Fails(exit.NotAllowed, "log", "list")
	as(after).OK("log", "list")

	reload("short", "log_levl: warn\n", "reload failed")
	require.Regexp(t, "reload failed.*5 characters.*log_levl", s.Said())
	as(after).OK("log", "list")

	reload(after, "close_timeout: 40s\n", "from=debug to=info")
	s.Signal(syscall.SIGTERM)
	require.Zero(t, s.End(), s.Said())
}

func TestDevEndsWithItsTerminal(t *testing.T) {
	t.Parallel()
	// Under nohup the server would inherit an ignored SIGHUP, but not a handled one.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	// The terminal is its standard input, and closing the master side hangs it up.
	master, slave := clitest.OpenTerminal(t)
	temp := t.TempDir()
	cmd := exec.Command(os.Args[0], "dev", "--listen", "127.0.0.1:0", "--http-listen", "none")
	cmd.Env, cmd.Stdin = append(os.Environ(), "TMPDIR="+temp), slave
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	stderr, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	defer time.AfterFunc(clitest.ServeWait, func() { _ = cmd.Process.Kill() }).Stop() // Wait then fails
	var during []string
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "ready") {
			during, _ = filepath.Glob(filepath.Join(temp, "wpd-dev-*")) // the pattern is valid
			_ = master.Close()                                          // if this fails, so does Wait
		}
	}
	require.NoError(t, cmd.Wait())
	require.Len(t, during, 1)
	require.NoDirExists(t, during[0])
}

func TestDevWithoutTerminalOutlastsHangup(t *testing.T) {
	t.Parallel()
	s := clitest.Serve(t, "dev").WaitReady()
	s.Signal(syscall.SIGHUP)
	w := &clitest.World{T: t, Flags: []string{"--addr", s.GRPC}}
	w.OK("log", "create", "a")
	s.Signal(syscall.SIGTERM)
	require.Zero(t, s.End(), s.Said())
}
