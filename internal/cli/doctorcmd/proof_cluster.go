package doctorcmd

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
)

const (
	partCluster  = "cluster/"
	clusterNodes = 3
)

type clusterTest struct {
	*run
	nodes []*process
}

// cluster tests three nodes, and then a recovery that has nothing but their bucket.
func (r *run) cluster(ctx context.Context, addrs []string) error {
	grpc := addrs[:clusterNodes]
	raft := addrs[clusterNodes : 2*clusterNodes]
	gossip := addrs[2*clusterNodes:]
	t := &clusterTest{run: r}
	if err := r.step(ctx, "cluster: start", func(ctx context.Context) error { return t.found(ctx, grpc, raft, gossip) }); err != nil {
		return err
	}
	faults := []fault{{"kill", t.kill}}
	if devcluster.PauseSignal != nil {
		faults = append(faults, fault{"pause", t.pause})
	}
	load, err := r.underLoad(ctx, deploymentCluster, grpc, faults, nil)
	if err != nil {
		return err
	}
	r.killAll()
	return r.step(ctx, "cluster: recovery from the bucket alone", func(ctx context.Context) error {
		return r.recoverAndVerify(ctx, "", partCluster, load)
	})
}

func (t *clusterTest) found(ctx context.Context, grpc, raft, gossip []string) error {
	for i := range clusterNodes {
		name := fmt.Sprint("n", i+1)
		p, err := t.start(ctx, nodeConfig{
			Bucket: t.url(partCluster), Model: t.model, Name: name, DataDir: filepath.Join(t.dir, name),
			Listen: grpc[i], Raft: raft[i], Gossip: gossip[i], Join: gossip,
		})
		if err != nil {
			return err
		}
		t.nodes = append(t.nodes, p)
	}
	for _, p := range t.nodes {
		if err := await(ctx, p.ready); err != nil {
			return err
		}
	}
	return nil
}

// writer waits until the cluster is whole, and returns the index of the node that writes the log.
func (t *clusterTest) writer(ctx context.Context, l *load) (i int, err error) {
	err = persist(ctx, func() error {
		nodes, err := l.admin.Nodes(ctx)
		if err != nil {
			return err
		}
		if well, leads := devcluster.CountHealthy(nodes); !leads || well < clusterNodes {
			return fmt.Errorf("%w: the cluster is not whole: %d of %d nodes", wpd.ErrUnavailable, well, clusterNodes)
		}
		info, err := l.log.KnownInfo(ctx)
		if err != nil {
			return err
		}
		i = slices.IndexFunc(t.nodes, func(p *process) bool { return p.config.Name == info.Writer })
		if i < 0 {
			return fmt.Errorf("%w: the log has no writer", wpd.ErrUnavailable)
		}
		return nil
	})
	return i, err
}

// kill starts the writer again once another node has taken over.
func (t *clusterTest) kill(ctx context.Context, l *load) error {
	i, err := t.writer(ctx, l)
	if err != nil {
		return err
	}
	old := t.nodes[i]
	killed := time.Now()
	old.kill()
	if err := t.measurePause(ctx, figureClusterKill, l, killed); err != nil {
		return err
	}
	if t.nodes[i], err = t.start(ctx, old.config); err != nil {
		return err
	}
	return await(ctx, t.nodes[i].ready)
}

// pause lets the writer wake up after another node has acknowledged entries.
func (t *clusterTest) pause(ctx context.Context, l *load) error {
	i, err := t.writer(ctx, l)
	if err != nil {
		return err
	}
	writer := t.nodes[i].child
	paused := time.Now()
	if err := writer.Signal(devcluster.PauseSignal); err != nil {
		return err
	}
	if err := t.measurePause(ctx, figureClusterPause, l, paused); err != nil {
		return err
	}
	return writer.Signal(devcluster.ResumeSignal)
}
