//go:build unix

package faults

import (
	"fmt"
	"os/exec"
	"syscall"
	"time"

	"github.com/wpd-io/wpd/internal/cli/devcluster"
)

// endWait is how long a node may take to end after a signal.
const endWait = 2 * time.Minute

// EndNode sends SIGKILL or SIGTERM to a node. It fails unless the node ran until that signal ended it.
func EndNode(node *devcluster.Node, signal syscall.Signal) error {
	if err := node.Cmd.Process.Signal(signal); err != nil {
		return fmt.Errorf("signal node %s: %w", node.Name, err)
	}
	select {
	case <-node.Ended:
	case <-time.After(endWait):
		return fmt.Errorf("node %s does not end after the signal %q", node.Name, signal)
	}
	killed := signal == syscall.SIGKILL && WasKilled(node.Cmd)
	stopped := signal == syscall.SIGTERM && node.Cmd.ProcessState.Success()
	if !killed && !stopped {
		return fmt.Errorf("node %s ended with %q after the signal %q", node.Name, node.Cmd.ProcessState, signal)
	}
	return nil
}

// WasKilled reports whether SIGKILL has ended a command that was waited for.
func WasKilled(cmd *exec.Cmd) bool {
	return cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL
}
