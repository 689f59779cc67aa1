//go:build !unix

package readcmd

import "os/exec"

// isolateCommand does nothing on these systems, which have no process groups.
func isolateCommand(*exec.Cmd) {}

func killCommand(command *exec.Cmd) {
	_ = command.Process.Kill() // it may have ended
}

// killAtSecondSignal does nothing, because the commands get the console's interrupts themselves.
func (*runningCommands) killAtSecondSignal() (stop func()) { return func() {} }
