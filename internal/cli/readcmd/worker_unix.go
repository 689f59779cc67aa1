//go:build unix

package readcmd

import (
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"syscall"

	"github.com/wpd-io/wpd/internal/cli/exit"
)

// isolateCommand gives a command its own process group. Otherwise Ctrl-C at a terminal would reach it too, and it could not finish.
func isolateCommand(command *exec.Cmd) {
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	command.Cancel = func() error { return syscall.Kill(-command.Process.Pid, syscall.SIGTERM) }
}

// killCommand kills a command with the processes that it has started.
func killCommand(command *exec.Cmd) {
	_ = syscall.Kill(-command.Process.Pid, syscall.SIGKILL) // it may have ended
}

// killAtSecondSignal makes the second interrupt or SIGTERM kill the commands before it ends this process.
func (r *runningCommands) killAtSecondSignal() (stop func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	var watch sync.WaitGroup
	watch.Go(func() {
		<-signals
		if _, received := <-signals; received {
			r.kill()
			os.Exit(exit.Interrupted)
		}
	})
	return func() {
		signal.Stop(signals)
		close(signals)
		watch.Wait()
	}
}
