package readcmd

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/api"
)

// commandGrace is how long a command may run on after it was told that its lease has ended. It is also how long the
// worker waits for the stderr of a process that the command has left in the background.
const commandGrace = 5 * time.Second

// plainProgram matches a shell command that begins with a program whose name needs no expansion.
var plainProgram = regexp.MustCompile(`^\s*([\w./+-]+)\s*(?:$|[;|&]|\s[^\s(])`)

// checkCommand refuses a shell command that would fail for every entry, and so use up their attempts. It does not run it.
func checkCommand(command string) error {
	if strings.TrimSpace(command) == "" {
		return errors.New("--exec is empty; want a shell command")
	}
	if said, err := exec.Command("sh", "-n", "-c", command).CombinedOutput(); err != nil {
		return fmt.Errorf("--exec is %q, which the shell cannot run: %v: %s", command, err, bytes.TrimSpace(said))
	}
	match := plainProgram.FindStringSubmatch(command)
	if match == nil {
		return nil
	}
	program := match[1]
	if strings.Contains(program, "/") {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("--exec cannot start %s: %v", program, errors.Unwrap(err))
		}
		return nil
	}
	// Only the shell knows its keywords and built-in commands.
	if exec.Command("sh", "-c", `command -v -- "$1"`, "sh", program).Run() != nil {
		return fmt.Errorf("--exec cannot start %s: it is not in $PATH; a file in this directory is ./%[1]s", program)
	}
	return nil
}

// runCommand runs the command of --exec for one entry. ctx ends if the entry's lease does, and not at an interrupt.
func (w *worker) runCommand(ctx context.Context, job wpd.Job) error {
	input, err := w.inputOf(ctx, job)
	if err != nil {
		return err
	}
	defer input.Close() //nolint:errcheck // it only frees
	var said lastLine
	command := exec.CommandContext(ctx, "sh", "-c", w.exec)
	command.Stdin = input
	command.Stdout = w.options.Streams.Out
	command.Stderr = io.MultiWriter(&said, w.options.Streams.Err)
	command.WaitDelay = commandGrace
	command.Env = append(os.Environ(),
		"SUBSCRIPTION_NAME="+w.ref.Name,
		"SUBSCRIPTION_LOG="+job.Log,
		fmt.Sprintf("SUBSCRIPTION_LSN=%d", job.LSN),
		fmt.Sprintf("SUBSCRIPTION_ATTEMPT=%d", job.Attempt),
	)
	if err := w.commands.start(command); err != nil {
		return fmt.Errorf("start the command: %w", err)
	}
	err = w.commands.wait(command)
	switch {
	case command.ProcessState != nil && command.ProcessState.Success(): // err is then only about its output
		return nil
	case said.String() != "":
		return fmt.Errorf("%w: %s", err, said.String())
	}
	return err
}

// inputOf returns a file with the whole entry. If the worker were killed while it writes to a pipe, the command would take
// a part of the entry for the whole.
func (w *worker) inputOf(ctx context.Context, job wpd.Job) (*os.File, error) {
	create := memoryFile
	if _, large := job.LargeValue(); large {
		create = temporaryFile
	}
	f, err := create()
	if err != nil {
		return nil, fmt.Errorf("create the command's input: %w", err)
	}
	if err = w.write(ctx, w.newOutput(f), job); err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// temporaryFile returns an empty file whose space is freed when the last process closes it.
func temporaryFile() (*os.File, error) {
	root, err := os.OpenRoot(os.TempDir()) // on Windows, only a file that was opened through a root can be removed while it is open
	if err != nil {
		return nil, err
	}
	defer root.Close() //nolint:errcheck // it only frees
	name := "wpd-entry-" + rand.Text()
	f, err := root.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := root.Remove(name); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// runningCommands are the child processes of a worker. Safe for concurrent use.
type runningCommands struct {
	mu     sync.Mutex
	all    map[*exec.Cmd]bool
	killed bool
}

func (r *runningCommands) start(command *exec.Cmd) error {
	isolateCommand(command)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.killed {
		return context.Canceled
	}
	if err := command.Start(); err != nil {
		return err
	}
	if r.all == nil {
		r.all = make(map[*exec.Cmd]bool)
	}
	r.all[command] = true
	return nil
}

func (r *runningCommands) wait(command *exec.Cmd) error {
	err := command.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.all, command)
	return err
}

func (r *runningCommands) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.all)
}

// kill ends all commands, and lets no other start.
func (r *runningCommands) kill() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.killed = true
	for command := range r.all {
		killCommand(command)
	}
}

// lastLine is a writer that keeps the beginning of the last line that is not blank.
type lastLine struct {
	ended, current []byte
}

func (l *lastLine) Write(p []byte) (int, error) {
	for line := range bytes.Lines(p) {
		room := api.AnswerErrorBytesMax - len(l.current)
		l.current = append(l.current, line[:min(len(line), room)]...)
		if line[len(line)-1] != '\n' {
			continue
		}
		if len(bytes.TrimSpace(l.current)) > 0 {
			l.ended = append(l.ended[:0], l.current...)
		}
		l.current = l.current[:0]
	}
	return len(p), nil
}

func (l *lastLine) String() string {
	line := bytes.TrimSpace(l.current)
	if len(line) == 0 {
		line = bytes.TrimSpace(l.ended)
	}
	return strings.ToValidUTF8(string(line), "?")
}
