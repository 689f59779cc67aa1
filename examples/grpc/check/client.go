//go:build unix

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/dev/faults"
)

const (
	logName    = "counters"
	exitFailed = 1
	exitFenced = 4
	// entryBytesMax is the log's limit.
	entryBytesMax = 16 << 10
	// patience bounds each wait. A client's first start may install packages.
	patience = 2 * time.Minute
)

// client is one process of the program under test.
type client struct {
	name   string
	term   uint64 // 0 for a replica
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	stderr devcluster.TailBuffer
	exited chan struct{} // closed once it has ended and all its output is read

	mu      sync.Mutex
	input   []string
	output  []string
	status  status
	changed chan struct{} // closed and replaced with each line of output
}

// status sums up a client's input and output so far.
type status struct {
	ready    bool
	given    int // lines of input
	acked    int
	refused  int // the number of the line of input; 0: none
	lsn      int // of the last entry that its state includes
	restores int // of snapshots that include an entry
}

// startClient starts a primary or, with term 0, a replica. The caller must call end.
func startClient(command []string, addresses, name string, term uint64) (*client, error) {
	role := []string{"replica"}
	if term != 0 {
		role = []string{"primary", strconv.FormatUint(term, 10)}
	}
	c := &client{name: name, term: term, exited: make(chan struct{}), changed: make(chan struct{})}
	c.stderr.Most = 4 << 10
	c.cmd = exec.Command(command[0], slices.Concat(command[1:], []string{addresses, logName}, role)...)
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that signals reach the children of a script
	c.cmd.Stderr = &c.stderr

	var err error
	if c.stdin, err = c.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.cmd.Start(); err != nil {
		return nil, err
	}
	go c.readOutput(bufio.NewReader(stdout))
	return c, nil
}

func (c *client) readOutput(stdout *bufio.Reader) {
	for {
		line, err := stdout.ReadString('\n')
		if err != nil {
			break // a kill may have cut the last line short
		}
		c.record(strings.TrimSuffix(line, "\n"))
	}
	_ = c.cmd.Wait() // ProcessState has the outcome
	close(c.exited)
}

func (c *client) record(line string) {
	event, rest, _ := strings.Cut(line, " ")
	number, _, _ := strings.Cut(rest, " ")
	lsn, _ := strconv.Atoi(number) // the history's check rejects a malformed line

	c.mu.Lock()
	defer c.mu.Unlock()
	c.output = append(c.output, line)
	switch event {
	case "ready":
		c.status.ready = true
	case "acked":
		c.status.acked++
		c.status.lsn = lsn
	case "refused":
		c.status.refused = lsn
	case "applied":
		c.status.lsn = lsn
	case "restored":
		c.status.lsn = lsn - 1
		if lsn > 1 {
			c.status.restores++
		}
	}
	close(c.changed)
	c.changed = make(chan struct{})
}

func (c *client) now() status {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.status
}

func (c *client) history() clientHistory {
	c.mu.Lock()
	defer c.mu.Unlock()
	return clientHistory{Name: c.name, Term: c.term, Input: slices.Clone(c.input), Output: slices.Clone(c.output)}
}

// randomWords returns n words out of so few that each occurs often.
func randomWords(n int) []string {
	words := make([]string, n)
	for i := range words {
		words[i] = fmt.Sprint("word", rand.N(8))
	}
	return words
}

// give writes one line of input for each word. Only one goroutine at a time may call it.
func (c *client) give(words []string) {
	var text strings.Builder
	c.mu.Lock()
	for _, word := range words {
		c.status.given++
		line := fmt.Sprintf("%s is line %d of %s", word, c.status.given, c.name)
		c.input = append(c.input, line)
		text.WriteString(line + "\n")
	}
	c.mu.Unlock()
	_, _ = io.WriteString(c.stdin, text.String()) // it fails if the client has exited, which each wait notices
}

// await waits for a condition, which the client must not exit before.
func (c *client) await(ctx context.Context, what string, condition func(status) bool) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		exited := c.hasExited()
		c.mu.Lock()
		now, changed := c.status, c.changed
		c.mu.Unlock()
		if condition(now) {
			return nil
		}
		if exited {
			return c.blame("it ended with %q before %s", c.cmd.ProcessState, what)
		}
		select {
		case <-changed:
		case <-c.exited:
		case <-ctx.Done():
			return c.blame("waited in vain for %s: %w", what, ctx.Err())
		}
	}
}

func (c *client) awaitReady(ctx context.Context) error {
	return c.await(ctx, `the line "ready"`, func(s status) bool { return s.ready })
}

func (c *client) awaitAcked(ctx context.Context, lines int) error {
	return c.await(ctx, fmt.Sprint("the acknowledgement of line ", lines), func(s status) bool { return s.acked >= lines })
}

func (c *client) awaitExit(ctx context.Context, code int) error {
	if err := c.await(ctx, fmt.Sprint("its exit with code ", code), func(status) bool { return c.hasExited() }); err != nil {
		return err
	}
	if c.cmd.ProcessState.ExitCode() != code {
		return c.blame("it ended with %q; want exit code %d", c.cmd.ProcessState, code)
	}
	return nil
}

func (c *client) hasExited() bool {
	select {
	case <-c.exited:
		return true
	default:
		return false
	}
}

func (c *client) signal(s syscall.Signal) error {
	if c.hasExited() {
		return c.blame("it ended with %q, without a reason", c.cmd.ProcessState)
	}
	return syscall.Kill(-c.cmd.Process.Pid, s)
}

// kill fails unless the client ran until SIGKILL ended it.
func (c *client) kill() error {
	if err := c.signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-c.exited
	if !faults.WasKilled(c.cmd) {
		return c.blame("it ended with %q, without a reason", c.cmd.ProcessState)
	}
	return nil
}

// end kills the client if it still runs.
func (c *client) end() {
	_ = c.signal(syscall.SIGKILL) // it may have exited
	<-c.exited
}

func (c *client) blame(format string, args ...any) error {
	return fmt.Errorf("%s: %w; its stderr ends with:\n%s", c.name, fmt.Errorf(format, args...), c.stderr.String())
}

// feed gives the client a few lines every 10 ms, until the returned function is called or the client exits.
func (c *client) feed(ctx context.Context) (stop func()) {
	const linesPerTick, unackedMax = 5, 200 // unackedMax lines fit into the pipe, so give does not block
	ctx, cancel := context.WithCancel(ctx)
	var feeding sync.WaitGroup
	feeding.Go(func() {
		for !c.hasExited() && retry.Sleep(ctx, 10*time.Millisecond) == nil {
			if s := c.now(); s.given-s.acked < unackedMax {
				c.give(randomWords(linesPerTick))
			}
		}
	})
	return func() {
		cancel()
		feeding.Wait()
	}
}
