//go:build unix

package clitest

import (
	"syscall"

	"github.com/stretchr/testify/require"
)

// Pause stops the server; it says nothing until goOn.
func (d *DevServer) Pause() {
	d.T.Helper()
	require.NoError(d.T, d.cmd.Process.Signal(syscall.SIGSTOP))
	var status syscall.WaitStatus
	_, err := syscall.Wait4(d.cmd.Process.Pid, &status, syscall.WUNTRACED, nil)
	require.NoError(d.T, err)
	require.True(d.T, status.Stopped())
}

// GoOn lets a paused server continue.
func (d *DevServer) GoOn() { require.NoError(d.T, d.cmd.Process.Signal(syscall.SIGCONT)) }
