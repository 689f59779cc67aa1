package devcluster

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/wpd-io/wpd/internal/base/release"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/output"
)

const (
	NodesMax = 9
	// PortSpacing is how far the ports of two nodes lie apart.
	PortSpacing = 10
	// devStopWait is how long nodes may take to end after an interrupt.
	devStopWait = 40 * time.Second
)

// Node is one of the processes of wpd dev --nodes.
type Node struct {
	Name  string
	GRPC  string
	HTTP  string
	Kafka string   // empty: no such listener
	Args  []string // of wpd, to start it
	Exe   string   // the wpd that it runs; empty: this one
	Cmd   *exec.Cmd
	stdin io.Closer
	Ready chan struct{} // closed once it serves
	Ended chan struct{} // closed once it has ended, and err is set
	Err   error
}

// Again is the node once more, before it is started.
func (x *Node) Again() *Node {
	return &Node{Name: x.Name, GRPC: x.GRPC, HTTP: x.HTTP, Kafka: x.Kafka, Args: x.Args, Exe: x.Exe, Ready: make(chan struct{}), Ended: make(chan struct{})}
}

// Start starts the process. It ends when we do, however we end.
func (x *Node) Start(w *LineWriter) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	x.Cmd = exec.Command(cmp.Or(x.Exe, self), append(x.Args, "--end-with-stdin")...)
	x.Cmd.Env = config.WithoutSettings(os.Environ())
	x.Cmd.SysProcAttr = ownGroup() // a Ctrl-C is for us: we end the nodes in good order
	if x.stdin, err = x.Cmd.StdinPipe(); err != nil {
		return err
	}
	out, err := x.Cmd.StderrPipe()
	if err != nil {
		return err
	}
	if err := x.Cmd.Start(); err != nil {
		return err
	}
	go func() {
		defer close(x.Ended)
		serving := false
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if line := lines.Text(); !serving && strings.HasPrefix(line, "ready") {
				serving = true
				close(x.Ready)
			} else {
				w.Say("%s | %s", x.Name, line)
			}
		}
		if x.Err = x.Cmd.Wait(); x.Err == nil {
			x.Err = errors.New("it was stopped")
		}
	}()
	return nil
}

// StopNodes ends what still runs: in good order, and what does not come to an
// end, at once.
func StopNodes(nodes []*Node) {
	ctx, cancel := context.WithTimeout(context.Background(), devStopWait)
	defer cancel()
	for _, x := range nodes {
		if x.Cmd != nil && x.Cmd.Process != nil {
			_ = x.Cmd.Process.Signal(syscall.SIGTERM) // one that is gone needs none
		}
	}
	for _, x := range nodes {
		if x.Cmd == nil || x.Cmd.Process == nil {
			continue
		}
		select {
		case <-x.Ended:
		case <-ctx.Done():
			_ = x.Cmd.Process.Kill()
			<-x.Ended
		}
		_ = x.stdin.Close()
	}
}

// LineWriter writes whole lines of several nodes.
type LineWriter struct {
	mu  sync.Mutex
	W   io.Writer
	Ink output.Ink
}

func (w *LineWriter) Say(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fmt.Fprintf(w.W, format+"\n", args...)
}

// Banner says where everything is, and then that it is ready.
func (w *LineWriter) Banner(data, kafkaNote string, nodes []*Node, console bool) {
	w.Say("%s %s", w.Ink.Bold("wpd dev"), release.ReadBuild().Version)
	if console {
		w.Say("  %s  http://%s/ui/", w.Ink.Dim("UI"), nodes[0].HTTP)
	}
	var addrs, brokers []string
	for _, x := range nodes {
		w.Say("  %s  pid %d  gRPC %s  HTTP http://%s/", w.Ink.Bold(x.Name), x.Cmd.Process.Pid, x.GRPC, x.HTTP)
		if addrs = append(addrs, x.GRPC); x.Kafka != "" {
			brokers = append(brokers, x.Kafka)
		}
	}
	if kafka := strings.Join(brokers, ",") + kafkaNote; kafka != "" {
		w.Say("  %s %s", w.Ink.Dim("Kafka"), kafka)
	}
	w.Say("  %s  %s", w.Ink.Dim("data"), data)
	w.Say("ready grpc=%s", strings.Join(addrs, ","))
}

// await waits until a node serves.
func (x *Node) await(ctx context.Context, wait time.Duration) error {
	select {
	case <-x.Ready:
		return nil
	case <-x.Ended:
		return fmt.Errorf("node %s ended before it served: %w", x.Name, x.Err)
	case <-time.After(wait):
		return fmt.Errorf("node %s does not serve after %v", x.Name, wait)
	case <-ctx.Done():
		return ctx.Err()
	}
}
