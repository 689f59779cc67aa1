package main

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestServeStateless(t *testing.T) {
	t.Parallel()
	serve := []string{"serve", "--stateless", "--bucket", "file://" + t.TempDir()}
	first := clitest.Serve(t, serve...).WaitReady()
	w := &clitest.World{T: t, Flags: []string{"--addr", first.GRPC}}
	appending := w.Start("append", "a", "--create", "-o", "json")
	appending.Send("before the kill\n")
	require.EqualValues(t, 1, appending.NextAck().FirstLSN)
	first.Signal(syscall.SIGKILL)
	first.End()

	second := clitest.Serve(t, append(serve, "--listen", first.GRPC)...).WaitReady()
	appending.Send("after it\n")
	require.EqualValues(t, 2, appending.NextAck().FirstLSN, "the client goes on by itself")

	third := clitest.Serve(t, serve...).WaitReady()
	second.Fails(exit.Superseded, "a newer instance has taken over the bucket", "do not start this instance again")
	w.Flags[1] = third.GRPC
	require.Equal(t, "before the kill\nafter it\n", w.OK("read", "a"))

	clitest.Serve(t, append(serve, "--join", "127.0.0.1:1")...).Fails(exit.Usage, "cannot join", "")
	third.Signal(syscall.SIGTERM)
	require.Zero(t, third.End(), third.Said())
}
