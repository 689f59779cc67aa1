//go:build !unix

package devcluster

import (
	"os"
	"syscall"
)

// PauseSignal and ResumeSignal are nil: no signal pauses a process here.
var PauseSignal, ResumeSignal os.Signal

// ownGroup has nothing to offer here: a Ctrl-C reaches all nodes.
func ownGroup() *syscall.SysProcAttr { return nil }
