//go:build !unix

package devcluster

import (
	"os"
	"syscall"
)

// PauseSignal is nil: no signal pauses a process here.
var PauseSignal os.Signal

// ownGroup has nothing to offer here: a Ctrl-C reaches all nodes.
func ownGroup() *syscall.SysProcAttr { return nil }
