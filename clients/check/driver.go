//go:build unix

package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/wpd-io/wpd/internal/cli/devcluster"
)

// patience bounds each wait.
const patience = 2 * time.Minute

// driver is one process of a library's driver. Only one goroutine calls its methods.
type driver struct {
	command string
	cmd     *exec.Cmd
	stdin   io.WriteCloser
	stderr  devcluster.TailBuffer
	replies chan []byte   // closed at the end of stdout
	exited  chan struct{} // closed once the process has ended
	request []byte        // the last one
}

// startDriver starts a process. The caller must call finish or kill.
func startDriver(command string) (*driver, error) {
	words := strings.Fields(command)
	if len(words) == 0 {
		return nil, errors.New("the driver's command is empty")
	}
	if command == goCommand {
		self, err := os.Executable()
		if err != nil {
			return nil, err
		}
		words = []string{self, "-" + goDriverFlag}
	}
	d := &driver{command: command, cmd: exec.Command(words[0], words[1:]...), replies: make(chan []byte, 1), exited: make(chan struct{})}
	d.stderr.Most = 4 << 10
	d.cmd.Stderr = &d.stderr
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that a kill reaches the children of a script

	var err error
	if d.stdin, err = d.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := d.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := d.cmd.Start(); err != nil {
		return nil, err
	}
	go d.readReplies(bufio.NewReader(stdout))
	return d, nil
}

func (d *driver) readReplies(stdout *bufio.Reader) {
	for {
		line, err := stdout.ReadBytes('\n')
		if err != nil {
			break
		}
		d.replies <- line
	}
	_ = d.cmd.Wait() // ProcessState has the outcome
	close(d.exited)
	close(d.replies)
}

func (d *driver) send(request fields) (err error) {
	if d.request, err = json.Marshal(request); err != nil {
		return err
	}
	_, err = d.stdin.Write(append(d.request, '\n'))
	return err
}

func (d *driver) receive(ctx context.Context) (reply, error) {
	select {
	case line, ok := <-d.replies:
		if !ok {
			return reply{}, fmt.Errorf("the driver ended with %q", d.cmd.ProcessState)
		}
		var r reply
		if err := json.Unmarshal(line, &r); err != nil {
			return reply{}, fmt.Errorf("the reply %.300s: %w", line, err)
		}
		return r, nil
	case <-time.After(patience):
		return reply{}, fmt.Errorf("no reply within %v", patience)
	case <-ctx.Done():
		return reply{}, ctx.Err()
	}
}

// hasReplied reports whether receive would return at once.
func (d *driver) hasReplied() bool {
	select {
	case <-d.exited:
		return true
	default:
		return len(d.replies) > 0
	}
}

// residentBytes returns the memory that the process uses.
func (d *driver) residentBytes() (int, error) {
	pid := strconv.Itoa(d.cmd.Process.Pid)
	if statm, err := os.ReadFile("/proc/" + pid + "/statm"); err == nil {
		var total, resident int // in pages
		_, err := fmt.Sscan(string(statm), &total, &resident)
		return resident * os.Getpagesize(), err
	}
	out, err := exec.Command("ps", "-o", "rss=", "-p", pid).Output() // macOS has no /proc
	if err != nil {
		return 0, fmt.Errorf("ps: %w", err)
	}
	kibibytes, err := strconv.Atoi(string(bytes.TrimSpace(out)))
	return kibibytes << 10, err
}

// finish ends the input. It fails unless the driver then ends by itself, which shows that the library has left nothing running.
func (d *driver) finish(ctx context.Context) error {
	defer d.kill()
	if err := d.stdin.Close(); err != nil {
		return err
	}
	select {
	case <-d.exited:
	case <-time.After(patience):
		return fmt.Errorf("the driver still runs after %v", patience)
	case <-ctx.Done():
		return ctx.Err()
	}
	if !d.cmd.ProcessState.Success() {
		return fmt.Errorf("the driver ended with %q; want exit code 0", d.cmd.ProcessState)
	}
	return nil
}

// kill ends the process if it still runs.
func (d *driver) kill() {
	select {
	case <-d.exited:
	default:
		_ = syscall.Kill(-d.cmd.Process.Pid, syscall.SIGKILL) // it may just have exited
	}
	for range d.replies {
	}
}

func (d *driver) blame(err error) error {
	err = fmt.Errorf("%w\nthe last request: %.300s", err, d.request)
	if said := d.stderr.String(); said != "" {
		return fmt.Errorf("%w\nthe driver's stderr ends with:\n%s", err, said)
	}
	return err
}
