package doctorcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"sync/atomic"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// process is the parent's side of a node.
type process struct {
	config nodeConfig
	child  *cmdline.Child
	ready  chan struct{} // closed once it serves
	ended  chan struct{} // closed once it is gone, and the ledger has all its events
	killed atomic.Bool
}

// start starts a node, and does not wait for it. A node that ends by itself stops the run, unless it was superseded.
func (r *run) start(ctx context.Context, config nodeConfig) (*process, error) {
	c, err := cmdline.StartChild(context.WithoutCancel(ctx), nodeCommand)
	if err != nil {
		return nil, fmt.Errorf("start a node: %w", err)
	}
	p := &process{config: config, child: c, ready: make(chan struct{}), ended: make(chan struct{})}
	r.processes = append(r.processes, p)
	go func() {
		defer close(p.ended)
		p.relay(r)
		c.End()
		if err := p.wait(); err != nil {
			r.stop(err)
		}
	}()
	return p, nil
}

// wait returns an error with the node's exit code, unless it was killed or superseded.
func (p *process) wait() error {
	err := p.child.Wait()
	code := exit.Unexpected
	if status, ok := errors.AsType[*exec.ExitError](err); ok {
		code = status.ExitCode()
	}
	if p.killed.Load() || code == exit.Superseded {
		return nil
	}
	said, _, _ := strings.Cut(p.child.Stderr(), "\n  try: ") // its advice is for a deployment that stays
	return exit.WithCode(code, fmt.Errorf("a node has ended (%v): %s", err, said))
}

// relay passes the process's events to the ledger, until its output ends.
func (p *process) relay(l recorder) {
	in, out := json.NewDecoder(p.child.Out), json.NewEncoder(p.child.Stdin)
	send := func(v any) { _ = out.Encode(v) } // it fails only if the process has ended, whose last events still count
	send(p.config)
	for {
		var e event
		if in.Decode(&e) != nil { // a kill can cut an event short
			return
		}
		switch {
		case e.Ready:
			close(p.ready)
		case e.End != nil:
			l.end(*e.End)
		case e.Begin != nil:
			if began, err := l.begin(*e.Begin); err == nil { // a refusal has stopped the run
				send(began)
			}
		}
	}
}

// kill returns once the process is gone. It also ends one that is paused.
func (p *process) kill() {
	p.killed.Store(true)
	p.child.Kill()
	<-p.ended
}

// killAll kills the nodes that still run.
func (r *run) killAll() {
	for _, p := range r.processes {
		p.kill()
	}
	r.processes = nil
}

// await waits for a process to become ready, or to end.
func await(ctx context.Context, happened <-chan struct{}) error {
	select {
	case <-happened:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
