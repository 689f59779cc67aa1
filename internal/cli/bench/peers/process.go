package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/wpd-io/wpd/internal/cli/config"
)

// roleEnv makes this program a server: "wpd" or "nats".
const roleEnv = "PEERS_ROLE"

// A server answers each line on its standard input with one line, and ends with that input.
const (
	askReady   = "ready" // answered once it serves
	askPuts    = "puts"
	askUnpace  = "unpace"
	askProfile = "profile " // and a path
	askStop    = "stop"     // the profile
)

// process is a server.
type process struct {
	name, addr string
	cmd        *exec.Cmd
	in         io.Writer
	out        *bufio.Reader
	log        string
	kill       func()
}

// start runs a server until the trial ends, or ctx.
func (t *trial) start(ctx context.Context, role, name, addr string, args ...string) (*process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p := &process{name: name, addr: addr, cmd: exec.CommandContext(ctx, self, args...), log: filepath.Join(t.dir, name+".log")}
	log, err := os.Create(p.log)
	if err != nil {
		return nil, err
	}
	t.atEnd(log.Close)
	p.cmd.Env, p.cmd.Stderr = append(config.WithoutSettings(os.Environ()), roleEnv+"="+role), log
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p.out = bufio.NewReader(out)
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	p.kill = sync.OnceFunc(func() {
		_ = p.cmd.Process.Kill() // it may have ended
		_ = p.cmd.Wait()         // it reports the signal
	})
	t.atEnd(func() error { p.kill(); return nil })
	return p, nil
}

func (p *process) ask(question string) (answer string, err error) {
	if _, err = fmt.Fprintln(p.in, question); err == nil {
		answer, err = p.out.ReadString('\n')
	}
	if err != nil {
		log, _ := os.ReadFile(p.log) // for the message only
		return "", fmt.Errorf("%s has ended: %w\n%s", p.name, err, log)
	}
	return strings.TrimSpace(answer), nil
}

func awaitReady(servers []*process) error {
	for _, p := range servers {
		if _, err := p.ask(askReady); err != nil {
			return err
		}
	}
	return nil
}

// peakMiB is the highest resident memory that the process has had.
func (p *process) peakMiB() (float64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kib float64
	_, err = fmt.Sscan(rest, &kib)
	return kib / 1024, err
}

// freeAddrs returns addresses on the loopback at which nothing listened a moment ago.
func freeAddrs(n int) (addrs []string, err error) {
	for range n {
		l, listenErr := net.Listen("tcp", "127.0.0.1:0")
		if listenErr != nil {
			return nil, listenErr
		}
		defer func() { err = errors.Join(err, l.Close()) }()
		addrs = append(addrs, l.Addr().String())
	}
	return addrs, nil
}

// unpaceSockets does for all TCP sockets of this process what rpc.Unpaced does for wpd's on the loopback. NATS has no
// such setting, and would be slower on a machine that uses BBR. Later connections inherit it from their listener.
func unpaceSockets() error {
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return err
	}
	for _, entry := range open {
		fd, err := strconv.Atoi(entry.Name())
		if err != nil {
			return err
		}
		if _, err := unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION); err != nil {
			continue // it is no TCP socket
		}
		if err := unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno"); err != nil {
			return err
		}
	}
	return nil
}

// serve is the main function of a server.
func serve(ctx context.Context) error {
	run := serveWPD
	if os.Getenv(roleEnv) == "nats" {
		run = serveNATS
	}
	ready, ended := make(chan struct{}), make(chan error, 2)
	go func() { ended <- run(ctx, os.Args[1:], func() { close(ready) }) }()
	go func() { ended <- answer(ready) }()
	return <-ended
}

func answer(ready <-chan struct{}) (err error) {
	var stop func() error
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		<-ready
		reply := "ok"
		switch path, profile := strings.CutPrefix(lines.Text(), askProfile); {
		case profile:
			stop, err = startProfile(path)
		case lines.Text() == askStop && stop != nil:
			err = stop()
		case lines.Text() == askUnpace:
			err = unpaceSockets()
		case lines.Text() == askPuts:
			reply = strconv.FormatInt(puts.Load(), 10)
		}
		if err != nil {
			return err
		}
		fmt.Println(reply)
	}
	return lines.Err()
}
