package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal"
)

// leave hands over what this node writes, and its part as the leader, for at
// most an eighth each of the time there is to close: where the logs take all of
// theirs, the others need a leader the more. What is left, others take over.
// The node serves calls meanwhile, so a log pauses only for its own hand-over.
func (n *Node) leave(ctx context.Context) {
	if !n.opened() || n.peers == nil || superseded(n.member) != nil {
		return
	}
	n.setDraining(true)
	if n.departure.alone() {
		return
	}
	n.departure.handOverLogs(ctx)
	if n.member.Leads() {
		n.departure.handOverLeadership(ctx)
	}
}

// departure hands over and closes the logs of a node that stops, so that the others can go on.
type departure struct {
	member       *cluster.Member
	logs         *wal.Service
	logger       *slog.Logger
	closeTimeout time.Duration
	spawn        func(func()) // starts a goroutine that Node.Close waits for
	stopsToo     func(ctx context.Context, identity string) bool
}

func (d *departure) handOverLogs(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, d.closeTimeout/8)
	defer cancel()
	if err := d.logs.ReleaseAll(ctx, drainAtOnce); err != nil {
		level := slog.LevelWarn
		if d.member.Leader() == "" {
			level = slog.LevelInfo // expected of the last nodes of a cluster that stops
		}
		d.logger.Log(ctx, level, "not all logs were handed over; others take over what is left", "left", countOwned(d.logs), "err", err)
	}
}

func (d *departure) handOverLeadership(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, d.closeTimeout/8)
	defer cancel()
	if err := d.member.TransferLeader(ctx, ""); err != nil {
		d.logger.Info("leadership was not handed over; the others elect a leader", "err", err)
	}
}

// brieflyWithoutBucket limits a closer that writes to the bucket if this node is sick because it cannot.
// The closer's failure is no error once other nodes have all of this node's entries.
func (d *departure) brieflyWithoutBucket(closer func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		verdict := cluster.Verdicts(d.member)[d.member.Identity()]
		if verdict.Cause != health.Bucket {
			return closer(ctx)
		}
		ctx, cancel := context.WithTimeout(ctx, d.closeTimeout/8)
		defer cancel()
		err := closer(ctx)
		if err == nil {
			return nil
		}
		if d.hasUnsealedLogs() {
			return fmt.Errorf("%v: %w", &health.SickError{Verdict: verdict}, err)
		}
		d.logger.Warn("this node cannot use the bucket; other nodes have its logs, and seal its empty chains", "err", err)
		return nil
	}
}

// hasUnsealedLogs reports whether the metadata show a log on a chain of this node that is not sealed.
func (d *departure) hasUnsealedLogs() (found bool) {
	me := d.member.Identity()
	d.member.View(func(s *fsm.State) {
		for c := range s.Unsealed() {
			if c.Node != me {
				continue
			}
			for range s.LogsOn(c.Epoch) {
				found = true
				return
			}
		}
	})
	return found
}

// leaderlessMax is how long a node that closes waits for a leader: longer than an
// election takes, and than its lease lasts.
const leaderlessMax = 5 * time.Second

var errLeaderless = errors.New("no majority of the nodes is there any more")

// closeLogs flushes and seals. A seal needs a majority, which the last nodes of a cluster
// that stops do not have. That is no error if all entries are in the bucket: the next start seals.
func (d *departure) closeLogs(ctx context.Context) error {
	if d.alone() || superseded(d.member) != nil {
		err := d.logs.Close(ctx)
		if errors.Is(d.member.Err(), ErrSuperseded) {
			return nil // the successor seals, and the waiting appends have their own errors
		}
		return err
	}
	err := d.closeLogsWhileLed(ctx)
	if err == nil {
		d.stayForOthers(ctx)
		return nil
	}
	if d.member.Leader() != "" {
		return err
	}
	flushed, ok := errors.AsType[flushedError](err)
	if !ok || !flushed.Flushed() {
		return fmt.Errorf("%w: %w", errLeaderless, err)
	}
	if err := flushed.SealInBucket(ctx); err != nil {
		return fmt.Errorf("%w, and a recovery would need the journals: %w", errLeaderless, err)
	}
	d.logger.Info("all entries are in the bucket; without a majority, the seal is left to the next start", "err", err)
	return nil
}

// flushedError is an error of wal.Service.Close that tells whether only seals are missing.
type flushedError interface {
	error
	Flushed() bool
	SealInBucket(context.Context) error
}

// closeLogsWhileLed gives up before ctx ends if there is no leader for leaderlessMax.
func (d *departure) closeLogsWhileLed(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	d.spawn(func() {
		tick := time.NewTicker(leaderlessMax / 10)
		defer tick.Stop()
		for led := time.Now(); time.Since(led) < leaderlessMax; {
			if d.member.Leader() != "" {
				led = time.Now()
			}
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
		cancel()
	})
	return d.logs.Close(ctx)
}

const (
	// stoppingAskTimeout bounds the question whether another node is stopping too.
	stoppingAskTimeout = time.Second
	// commitNotice is how long followers may take to learn of the leader's last commit.
	commitNotice = 250 * time.Millisecond
)

// stayForOthers keeps this node's vote and journals available until the nodes that stop at the
// same time have sealed their chains, for at most a quarter of the time there is to close.
func (d *departure) stayForOthers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, min(d.closeTimeout/4, leaderlessMax))
	defer cancel()
	var wg sync.WaitGroup
	for _, identity := range d.othersWithChains() {
		wg.Go(func() {
			if !d.stopsToo(ctx, identity) {
				return
			}
			for changed := d.member.Changed(); slices.Contains(d.othersWithChains(), identity); changed = d.member.Changed() {
				select {
				case <-changed:
				case <-ctx.Done():
					return
				}
			}
		})
	}
	wg.Wait()
	if d.member.Leads() {
		_ = retry.Sleep(ctx, commitNotice) // out of time: they give up by themselves
	}
}

// alone says whether there is no other node to hand anything over to.
func (d *departure) alone() bool {
	others := 0
	d.member.View(func(s *fsm.State) {
		for x := range s.Nodes() {
			if !x.Removed && x.Identity != d.member.Identity() {
				others++
			}
		}
	})
	return others == 0
}

// othersWithChains lists the other nodes that have a chain without a seal.
func (d *departure) othersWithChains() (identities []string) {
	d.member.View(func(s *fsm.State) {
		for c := range s.Unsealed() {
			if c.Node != d.member.Identity() && !slices.Contains(identities, c.Node) {
				identities = append(identities, c.Node)
			}
		}
	})
	return identities
}

// stopsToo reports whether another node says that it is closing.
func (n *Node) stopsToo(ctx context.Context, identity string) bool {
	ctx, cancel := context.WithTimeout(ctx, stoppingAskTimeout)
	defer cancel()
	s, err := viaNode(ctx, n, identity, func(a *client.Admin) (*adminv1.GetStatusResponse, error) { return a.Status(ctx) })
	return err == nil && s.GetDraining()
}

// quietWhileClosing lowers the warnings of raft and gossip to info once the node closes:
// they are about connections to nodes that stop too, or that this node has closed itself.
type quietWhileClosing struct {
	slog.Handler
	draining context.Context
}

func (h quietWhileClosing) Handle(ctx context.Context, r slog.Record) error {
	if r.Level == slog.LevelWarn && h.draining.Err() != nil && (strings.HasPrefix(r.Message, "raft") || strings.HasPrefix(r.Message, "gossip")) {
		if r.Level = slog.LevelInfo; !h.Enabled(ctx, r.Level) {
			return nil
		}
	}
	return h.Handler.Handle(ctx, r)
}

func (h quietWhileClosing) WithAttrs(attrs []slog.Attr) slog.Handler {
	return quietWhileClosing{h.Handler.WithAttrs(attrs), h.draining}
}

func (h quietWhileClosing) WithGroup(name string) slog.Handler {
	return quietWhileClosing{h.Handler.WithGroup(name), h.draining}
}
