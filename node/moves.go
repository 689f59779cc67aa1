package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/service/router"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
)

// moveTries limits the attempts to hand a log over. An attempt can fail because a client's
// append between release and take gave the log to another node.
const moveTries = 5

// mover hands logs over from one node to another, at the leader.
type mover struct {
	member *cluster.Member
	router *router.Router
	peers  *peers // nil: there are none
	logger *slog.Logger
}

// moveEvery is how often the leader looks whether logs had better be elsewhere.
const moveEvery = time.Second

// balance returns the job that has logs handed over so that all nodes have their share, while this
// node leads. rate is in moves per second.
func (mv *mover) balance(rate float64) jobs.Job {
	left := 0.0
	round := func(ctx context.Context) {
		if left = min(left+rate, max(rate, 1)); left < 1 || !mv.member.Leads() {
			return
		}
		moves, err := mv.member.Moves(ctx, int(left))
		if err != nil {
			return // this node leads no more; the next one looks
		}
		for _, m := range moves {
			left--
			if err := mv.handOver(ctx, m); err != nil {
				mv.logger.Info("a log was not handed over; it stays where it is", "log", uint64(m.Log), "from", m.From, "to", m.To, "err", err)
			}
		}
	}
	return jobs.Job{Name: jobs.Balance, Wait: jobs.Every(moveEvery), Round: round}
}

// handOver makes m.To the writer of a log, at once or at its next use. This node must be the leader. A crash between release
// and take leaves the log without a writer, and its next use gives it one.
func (mv *mover) handOver(ctx context.Context, m cluster.Move) error {
	for try := 1; ; try++ {
		if err := mv.member.Steer(ctx, m.Log, m.To); err != nil {
			return notNow(fmt.Sprintf("have log %d given to %s", m.Log, m.To), err)
		}
		err := mv.release(ctx, m.From, m.Log)
		if err == nil && !m.ReleaseOnly {
			err = mv.take(ctx, m.To, m.Log)
		}
		again := errors.Is(err, api.ErrMoved) || errors.Is(err, api.ErrUnavailable) // an *api.ElsewhereError Is ErrMoved
		if err != nil {
			mv.logger.Debug("hand a log over", "log", uint64(m.Log), "from", m.From, "to", m.To, "try", try, "err", err)
		}
		if !again || try == moveTries {
			return err
		}
		if err := mv.member.Confirm(ctx); err != nil {
			return notNow("find out who writes the log", err)
		}
		if m.From, _ = mv.router.OwnerOf(m.Log); m.From == m.To {
			return nil
		}
	}
}

// release has a node give up a log. An empty identity means that the log has no writer.
func (mv *mover) release(ctx context.Context, identity string, log fragment.LogID) error {
	switch identity {
	case "":
		return nil
	case mv.member.Identity():
		logs, err := mv.router.AwaitLocal(ctx)
		if err != nil {
			return err
		}
		return logs.Release(ctx, log)
	}
	return mv.peers.Release(ctx, identity, log)
}

// take has a node become the writer of a log that has none.
func (mv *mover) take(ctx context.Context, identity string, log fragment.LogID) error {
	if identity == mv.member.Identity() {
		logs, err := mv.router.AwaitLocal(ctx)
		if err != nil {
			return err
		}
		return logs.Take(ctx, log)
	}
	return mv.peers.Take(ctx, identity, log)
}

// MoveLog hands a log over to a node. It runs at the leader, because the leader chooses the
// writer of a log that has none.
func (n *Node) MoveLog(ctx context.Context, name, node string) (string, error) {
	if err := n.writable(); err != nil {
		return "", err
	}
	to, err := n.find(node)
	if err != nil {
		return "", err
	}
	if !n.member.Leads() {
		return viaLeader(ctx, n, func(a *client.Admin) (string, error) { return a.MoveLog(ctx, name, node) })
	}
	if err := n.member.Confirm(ctx); err != nil {
		return "", notNow("find out who writes the log", err)
	}
	var log *fsm.Log
	from := &fsm.Node{}
	n.member.View(func(s *fsm.State) {
		if log, _ = s.FindLog(name); log == nil {
			return
		}
		if c, ok := s.Owner(log.ID); ok {
			from, _ = s.Node(c.Node)
		}
	})
	switch {
	case log == nil:
		return "", fmt.Errorf("log %q: %w", name, api.ErrNotFound)
	case from.Identity == to.Identity:
		return from.Name, nil
	}
	return from.Name, n.mover.handOver(ctx, cluster.Move{Log: log.ID, From: from.Identity, To: to.Identity})
}
