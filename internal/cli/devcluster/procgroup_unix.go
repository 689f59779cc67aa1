//go:build unix

package devcluster

import (
	"os"
	"syscall"
)

// PauseSignal pauses a process.
var PauseSignal os.Signal = syscall.SIGSTOP

// ownGroup puts a process where a Ctrl-C does not reach it.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
