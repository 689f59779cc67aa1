package recovery

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
)

const (
	// writesWatch is how long a recovery watches the unsealed chains for new objects.
	writesWatch = time.Second
	// askAtOnce bounds the nodes that it asks at the same time.
	askAtOnce = 32
)

// RunningNode is a node that is still running although its cluster is about to be recovered.
type RunningNode struct {
	// Description names the node, and gives the evidence that it is running.
	Description string
	// Addr is the gRPC address at which it responds. It is empty if the node was found in another way.
	Addr string
}

// Running returns the nodes that answer at an address that the metadata or the bucket record, or
// that have locked their data directory on this machine. After Look it also finds those that write
// to the bucket. It misses an idle node on another machine that cannot be reached, and finds none
// unless the configuration has Alive.
func (r *Recovery) Running(ctx context.Context) ([]RunningNode, error) {
	if r.cfg.Alive == nil {
		return nil, nil
	}
	var boots []cluster.LastBoot
	if _, isCopy := r.view.(*backup.View); !isCopy { // no node starts on a backup
		var err error
		if boots, err = r.LastBoots(ctx); err != nil {
			return nil, fmt.Errorf("recover: %w", err)
		}
	}
	for _, n := range r.Nodes() {
		boots = append(boots, cluster.LastBoot{Name: n.Name, GRPC: n.GRPC})
	}
	found := make([]RunningNode, len(boots))
	asked := make(map[string]bool)
	var g errgroup.Group
	g.SetLimit(1)
	if r.cfg.AliveConcurrent {
		g.SetLimit(askAtOnce)
	}
	for i, b := range boots {
		if b.PID != 0 {
			found[i].Description = fmt.Sprintf("%s as process %d on this machine", b.Name, b.PID)
		}
		if b.GRPC == "" || asked[b.GRPC] {
			continue
		}
		asked[b.GRPC] = true
		g.Go(func() error {
			if r.cfg.Alive(ctx, r.ClusterID().String(), b.GRPC) {
				found[i] = RunningNode{Description: b.Name + " at " + b.GRPC, Addr: b.GRPC}
			}
			return ctx.Err()
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	if found = slices.DeleteFunc(found, func(n RunningNode) bool { return n.Description == "" }); len(found) > 0 {
		return found, nil
	}
	return r.writers(ctx)
}

// refuseRunningNodes refuses to go on while a node of the cluster runs.
func (r *Recovery) refuseRunningNodes(ctx context.Context) error {
	if r.cfg.Force {
		return nil
	}
	running, err := r.Running(ctx)
	if err != nil || len(running) == 0 {
		return err
	}
	e := &AliveError{}
	for _, n := range running {
		e.Nodes = append(e.Nodes, n.Description)
	}
	return e
}

// chainEnds is how far the unsealed chains reached at some time.
type chainEnds struct {
	at   time.Time
	last map[fragment.Epoch]string // the highest key behind what Look found
}

func (r *Recovery) chainEnds(ctx context.Context) (chainEnds, error) {
	ends := chainEnds{last: make(map[fragment.Epoch]string)}
	for _, c := range r.found.Chains {
		if c.Sealed || c.End == 0 {
			continue
		}
		for key, err := range r.view.List(ctx, fragment.ChainPrefix(c.Epoch), fragment.ChainKey(c.Epoch, c.End-1)) {
			if err != nil {
				return ends, fmt.Errorf("list chain %d: %w", uint64(c.Epoch), err)
			}
			ends.last[c.Epoch] = key
		}
		ends.at = time.Now()
	}
	return ends, nil
}

// writers finds the chains that have grown since Look.
func (r *Recovery) writers(ctx context.Context) (all []RunningNode, err error) {
	if r.ends.at.IsZero() { // before Look, or every chain is sealed
		return nil, nil
	}
	if err := retry.Sleep(ctx, max(writesWatch-time.Since(r.ends.at), 0)); err != nil {
		return nil, err
	}
	now, err := r.chainEnds(ctx)
	if err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	for _, c := range r.found.Chains {
		if now.last[c.Epoch] <= r.ends.last[c.Epoch] {
			continue
		}
		name := "a node"
		if c.Opening != nil {
			name = c.Opening.Node
		}
		all = append(all, RunningNode{Description: fmt.Sprintf("%s (chain %d is growing)", name, uint64(c.Epoch))})
	}
	return all, nil
}
