//go:build unix

package devcluster

import (
	"os"
	"syscall"
)

// PauseSignal pauses a process, and ResumeSignal lets it go on.
var PauseSignal, ResumeSignal os.Signal = syscall.SIGSTOP, syscall.SIGCONT

// ownGroup puts a process where a Ctrl-C does not reach it.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
