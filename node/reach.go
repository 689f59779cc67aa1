package node

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/rpc/peer"
	"github.com/wpd-io/wpd/wal"
)

// reachLeases is for how many leases a writer must be out of reach before this node is not
// ready. By then a writer that a majority cannot reach has lost its logs.
const reachLeases = 3

var _ health.ProbeClient = (*peers)(nil)

// Probe implements health.ProbeClient.
func (p *peers) Probe(ctx context.Context, to health.Callee, r health.ProbeRequest) (health.Finding, error) {
	return p.client.Probe(ctx, to, r)
}

// reachWatch is what a node does about partial partitions.
type reachWatch struct {
	*health.Watch
	every  time.Duration
	logger *slog.Logger
	member *cluster.Member // set as soon as there is one, and before the watch runs
}

func newReachWatch(p *peers, ttl time.Duration, logger *slog.Logger) *reachWatch {
	w := &reachWatch{every: ttl / 3, logger: logger}
	w.Watch = health.NewWatch(health.WatchConfig{Writers: w.otherWriters, Ping: p.ping, Every: w.every, Patience: reachLeases * ttl})
	return w
}

// releaseWhileCutOff calls releaseCutOff whenever the node counts as cut off, until ctx ends.
func (w *reachWatch) releaseWhileCutOff(ctx context.Context, logs *wal.Service) {
	for retry.Sleep(ctx, w.every) == nil {
		if errors.Is(w.member.MayAttach(), health.ErrCutOff) {
			w.releaseCutOff(ctx, logs)
		}
	}
}

// releaseCutOff hands over the logs of a node to which the others cannot forward calls. The
// leader cannot ask for that. Unlike a drain, it ends with the fault.
func (w *reachWatch) releaseCutOff(ctx context.Context, logs *wal.Service) {
	var g errgroup.Group
	g.SetLimit(drainAtOnce)
	for l := range logs.Owned() {
		g.Go(func() error { return logs.Release(ctx, l.Log) })
	}
	err := g.Wait()
	if err == nil {
		sealing, cancel := context.WithTimeout(ctx, reachLeases*w.every) // a seal may be stuck, and goes on by itself
		defer cancel()
		err = wal.ReleaseEvicted(sealing, logs)
	}
	if err != nil {
		w.logger.Info("a log of this cut-off node was not handed over; trying again", "err", err)
	}
}

// otherWriters lists the other nodes that renew their leases, and that write logs or may get
// some. A log that the leader places on a node is attached only once a call gets there.
func (w *reachWatch) otherWriters() []string {
	var others []*fsm.Node
	w.member.View(func(s *fsm.State) { others = slices.Collect(s.Nodes()) })
	var writers []string
	for _, x := range others {
		if id := x.Identity; id != w.member.Identity() && w.member.Renews(id) && (cluster.TakesLogs(w.member, id) || w.writesLogs(id)) {
			writers = append(writers, id)
		}
	}
	return writers
}

func (w *reachWatch) writesLogs(identity string) (yes bool) {
	w.member.View(func(s *fsm.State) {
		for c := range s.Unsealed() {
			if c.Node != identity {
				continue
			}
			for range s.LogsOn(c.Epoch) {
				yes = true
				return
			}
		}
	})
	return yes
}

// ping returns an error if a node does not answer. A refusal is an answer.
func (p *peers) ping(ctx context.Context, identity string) error {
	to, err := p.find(identity)
	if err != nil {
		return err
	}
	if _, err := p.client.Confirm(ctx, to); errs.Has[*peer.BrokenError](err) {
		return err
	}
	return nil
}
