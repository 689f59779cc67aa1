package servecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/release"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/node"
)

// BindServe gives cmd the flags and the action of wpd serve.
func BindServe(cmd *cobra.Command) {
	s := config.New()
	endWithStdin := false
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		hangups, stop := notifyHangups()
		defer stop()
		if err := s.Load(cmd, os.Environ()); err != nil {
			return err
		}
		if err := s.CheckRequired(cmd); err != nil {
			return err
		}
		if err := validate(cmd, s); err != nil {
			return err
		}
		ctx := cmd.Context()
		if endWithStdin {
			var cancel context.CancelFunc
			ctx, cancel = cmdline.UntilInputEnds(ctx, cmd.InOrStdin())
			defer cancel()
		}
		reread := func() (*config.Settings, error) { return s.Reread(cmd, os.Environ()) }
		return (&Daemon{Settings: s, Out: cmd.ErrOrStderr(), hangups: hangups, reread: reread}).Run(ctx)
	}
	s.AddFlags(cmd)
	cmd.Flags().BoolVar(&endWithStdin, "end-with-stdin", false, "shut down gracefully when standard input closes, for example because the parent process died")
	_ = cmd.Flags().MarkHidden("end-with-stdin") // it is there
}

// Daemon runs a node as a server process: it opens the node from the settings, logs, reports readiness and shuts down
// within a time limit. wpd serve, wpd dev and the benchmarks share it.
type Daemon struct {
	*config.Settings
	Out    io.Writer        // for the log, and for people
	Opened func(*node.Node) // called before it is ready; may be nil

	hangups <-chan os.Signal // each asks for a reload; nil: there are none
	reread  func() (*config.Settings, error)
}

// Run opens the node and serves until ctx ends or the node fails.
func (s *Daemon) Run(ctx context.Context) error {
	c := s.Config()
	v := release.ReadBuild()
	c.Version, c.Commit = v.Version, v.Commit
	c.Level = s.Level()
	c.Logger = slog.New(s.handler(c.Level))
	if c.MemoryLimit == 0 {
		limit, err := memory.ContainerLimit()
		if err != nil {
			c.Logger.Warn("the container's memory limit is unknown: set memory_limit if there is one", "err", err)
		}
		c.MemoryLimit = limit
	}
	memory.PrepareWithin(&c.Log, c.MemoryLimit)
	memlimit.LogTo(c.Logger)
	log := c.Logger
	log.Info("wpd starts", "version", v.Version, "commit", v.Commit, "node", c.Name,
		"bucket", blobstore.Redact(c.Bucket), "data_dir", c.DataDir, "listen", c.Listen, "http_listen", c.HTTPListen,
		"raft_listen", c.Cluster.RaftListen, "gossip_listen", c.Cluster.GossipListen)
	for _, w := range s.Warnings {
		log.Warn(w)
	}
	c.TracerProvider = connect.WiringOf(ctx).TracerProvider
	if exporter, ok := c.TracerProvider.(interface{ LogTo(*slog.Logger) }); ok {
		exporter.LogTo(log)
	}
	start := time.Now()
	n, err := node.Open(ctx, c)
	switch {
	case err != nil && ctx.Err() != nil && errors.Is(err, context.Canceled):
		log.Info("stopped before it was ready")
		return nil
	case err != nil:
		return OpenAdvice(err)
	}
	status, err := n.Status(ctx)
	if err != nil {
		return errors.Join(err, n.Close())
	}
	log.Info("wpd is open", "node", status.GetNodeId(), "identity", status.GetIdentity(), "cluster", status.GetClusterId(),
		"boot", status.GetBoot(), "bucket", status.GetBucket(), "listen", addrText(n.Addr()), "http_listen", addrText(n.HTTPAddr()), "kafka_listen", addrText(n.KafkaAddr()),
		"took", time.Since(start).Round(time.Millisecond))
	if s.Opened != nil {
		s.Opened(n)
	}
	s.sayReady(n)
	s.reloadUntilEnd(ctx, n, log)
	select {
	case <-ctx.Done():
		log.Info("stopping: answering accepted requests, flushing, sealing", "within", c.CloseTimeout)
		start := time.Now()
		if err := closeWithin(n, c.CloseTimeout); err != nil {
			code, try := exit.Classify(err)
			if !errs.Has[*blobstore.ProbeError](err) { // otherwise the next start would be refused
				try = "start it again: what is missing is done first"
			}
			return exit.Advise(exit.WithCode(code, fmt.Errorf("stop in good order: %w", err)), try)
		}
		log.Info("stopped", "took", time.Since(start).Round(time.Millisecond))
		return nil
	case <-n.Failed():
		if errors.Is(n.Err(), node.ErrSuperseded) {
			log.Info("stopping: a newer instance has taken over the bucket")
			return errors.Join(node.ErrSuperseded, closeWithin(n, c.CloseTimeout))
		}
		return errors.Join(fmt.Errorf("the node has failed: %w", n.Err()), closeWithin(n, c.CloseTimeout))
	}
}

// handler writes the log as log_format says.
func (s *Daemon) handler(level slog.Leveler) slog.Handler {
	options := &slog.HandlerOptions{Level: level}
	if s.LogFormat == "json" {
		return slog.NewJSONHandler(s.Out, options)
	}
	return slog.NewTextHandler(s.Out, options)
}

// sayReady says, whatever the log level is, that the node serves and where: a
// line that starts with "ready", or a record with that message.
func (s *Daemon) sayReady(n *node.Node) {
	grpc, http := addrText(n.Addr()), addrText(n.HTTPAddr())
	if s.LogFormat == "json" {
		slog.New(s.handler(slog.LevelInfo)).Info("ready", "grpc", grpc, "http", http, "kafka", addrText(n.KafkaAddr()))
		return
	}
	fmt.Fprintf(s.Out, "ready grpc=%s http=%s\n", grpc, http)
}

// addrText formats a listener's address, or "none" if there is no listener.
func addrText(a interface{ String() string }) string {
	if a == nil {
		return config.None
	}
	return a.String()
}

// closeGrace is how much longer than its timeout a node may take to close: it
// covers what can't be given up, such as a system call on a disk that hangs.
const closeGrace = 5 * time.Second

// closeWithin closes the node. One that does not come back is left behind: the
// process ends.
func closeWithin(n *node.Node, timeout time.Duration) error {
	closed := make(chan error, 1)
	go func() { closed <- n.Close() }()
	late := time.NewTimer(timeout + closeGrace)
	defer late.Stop()
	select {
	case err := <-closed:
		return err
	case <-late.C:
		return fmt.Errorf("not closed within %v, and %v more", timeout, closeGrace)
	}
}

// OpenAdvice says what to do about a node that does not open, where the error
// alone leaves that open.
func OpenAdvice(err error) error {
	if e, ok := errors.AsType[*node.InsecureError](err); ok {
		flag := "--listen "
		if name, named := strings.CutPrefix(e.Listener, "kafka/"); named {
			flag = "--kafka-listeners " + name + "="
		} else if e.Listener != "grpc" {
			flag = "--" + e.Listener + "-listen "
		}
		return exit.Advise(exit.WithCode(exit.Usage, err), flag+"127.0.0.1:PORT; or TLS, as in docs/operations/security.md; or --insecure, in a network where everybody may do everything")
	}
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return exit.Advise(exit.WithCode(exit.Conflict, err), "stop what listens there, or choose another port: --listen, --http-listen, --kafka-listen, --kafka-listeners; in a cluster also --raft-listen, --gossip-listen")
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return exit.Advise(exit.WithCode(exit.Usage, err), "an address of this machine: --listen, --http-listen, --kafka-listen, --kafka-listeners; in a cluster also --raft-listen, --gossip-listen")
	}
	return err
}
