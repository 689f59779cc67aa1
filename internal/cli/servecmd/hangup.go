package servecmd

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/node"
)

// notifyHangups keeps SIGHUP from ending the process, until stop is called.
func notifyHangups() (_ <-chan os.Signal, stop func()) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	return hangups, func() { signal.Stop(hangups) }
}

// untilTerminalCloses is for a server that belongs to its terminal, and has nothing to reload.
// SIGHUP ends the context, unless the process has no terminal or was started by nohup. Until stop
// is called it never ends the process: both the shell and the kernel may send one.
func untilTerminalCloses(ctx context.Context) (_ context.Context, stop func()) {
	attached := !signal.Ignored(syscall.SIGHUP) &&
		(output.IsTerminalInput(os.Stdin) || output.IsTerminal(os.Stdout) || output.IsTerminal(os.Stderr))
	if attached {
		return signal.NotifyContext(ctx, syscall.SIGHUP)
	}
	_, stop = notifyHangups()
	return ctx, stop
}

// reloadUntilEnd reloads at each SIGHUP, until ctx ends or the node fails.
func (s *Daemon) reloadUntilEnd(ctx context.Context, n *node.Node, log *slog.Logger) {
	for {
		select {
		case <-s.hangups:
			if err := errors.Join(n.Reload(), s.reloadSettings(n, log)); err != nil {
				log.Error("reload failed; the previous values of unreadable files remain in use", "err", err)
			} else {
				log.Info("reloaded")
			}
		case <-ctx.Done():
			return
		case <-n.Failed():
			return
		}
	}
}

// reloadSettings applies log_level only if it has changed in the file, so that a reload for
// another reason keeps a level that an operator has set at run time.
func (s *Daemon) reloadSettings(n *node.Node, log *slog.Logger) error {
	next, err := s.reread()
	if err != nil {
		return err
	}
	changed := s.ChangedInFile(next)
	if i := slices.Index(changed, "log_level"); i >= 0 {
		if _, err := n.SetLogLevel(next.LogLevel); err != nil {
			return err
		}
		s.AdoptLogLevel(next)
		changed = slices.Delete(changed, i, i+1)
	}
	if len(changed) > 0 {
		log.Warn("changed settings need a restart", "settings", changed)
	}
	return nil
}
