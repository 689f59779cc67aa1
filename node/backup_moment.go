package node

import (
	"context"
	"io"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/backup/moment"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
)

// SaveMoment is the variant of SaveSnapshot for Backup. It pauses all writers briefly, and returns where their
// chains ended when the metadata were captured. If that fails, it still writes the metadata, and the result says
// why the chain ends are missing.
func (n *Node) SaveMoment(ctx context.Context, w io.Writer) (*adminv1.Moment, error) {
	metadata, m, err := freezeMoment(ctx, n)
	if err != nil {
		return nil, err
	}
	_, err = metadata.WriteTo(w)
	return &adminv1.Moment{LastFragments: m.LastFragments, Failure: m.Failure, Temporary: m.Temporary}, err
}

// freezeMoment returns what SaveMoment writes and returns.
func freezeMoment(ctx context.Context, n *Node) (*fsm.Frozen, backup.Moment, error) {
	until := time.Now().Add(snapshotCutsWait)
	if err := n.cutForSnapshot(ctx); err != nil {
		return nil, backup.Moment{}, err
	}
	m, err := moment.Cluster{Meta: n.member, Call: n.callPause}.Take(ctx, until)
	if err == nil {
		return m.Metadata, backup.Moment{LastFragments: m.LastFragments}, nil
	}
	failed := backup.Moment{Failure: err.Error(), Temporary: true}
	metadata, err := n.member.Freeze(ctx)
	return metadata, failed, refusal("save the metadata", err)
}

// sharedMetadata returns backup.Config.Freeze for a node in this process.
func sharedMetadata(n *Node) func(context.Context) (*fsm.State, backup.Moment, error) {
	return func(ctx context.Context) (*fsm.State, backup.Moment, error) {
		metadata, m, err := freezeMoment(ctx, n)
		if err != nil {
			return nil, m, err
		}
		return metadata.Copy(), m, nil
	}
}

func (n *Node) callPause(ctx context.Context, q *peerv1.PauseWritesRequest) (*peerv1.PauseWritesResponse, error) {
	if n.peers == nil || q.GetIdentity() == n.member.Identity() {
		return n.servePause(ctx, q)
	}
	to, err := n.peers.find(q.GetIdentity())
	if err != nil {
		return nil, err
	}
	return n.peers.client.PauseWrites(ctx, to, q)
}

func (n *Node) servePause(ctx context.Context, q *peerv1.PauseWritesRequest) (*peerv1.PauseWritesResponse, error) {
	logs, err := n.router.AwaitLocal(ctx)
	if err != nil {
		return nil, err
	}
	return moment.Serve(ctx, logs.Pauser(), q)
}
