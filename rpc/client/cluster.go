package client

import (
	"context"
	"fmt"
	"io"

	"google.golang.org/grpc"

	adminv1 "github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
)

// askCluster makes a unary call of the cluster service.
func askCluster[Q, A any](ctx context.Context, a *Admin, k kind, q Q, f func(adminv1.ClusterServiceClient, context.Context, Q, ...grpc.CallOption) (A, error)) (A, error) {
	return ask(ctx, poolOf(a.pool), k, q, clusterOf, f)
}

func clusterOf(c *conn) adminv1.ClusterServiceClient { return adminv1.NewClusterServiceClient(c) }

// Cluster returns the state of the cluster, as the node that answers sees it.
func (a *Admin) Cluster(ctx context.Context) (*adminv1.GetClusterResponse, error) {
	return askCluster(ctx, a, idempotent, &adminv1.GetClusterRequest{}, adminv1.ClusterServiceClient.GetCluster)
}

// Nodes lists the members of the cluster, by name.
func (a *Admin) Nodes(ctx context.Context) ([]*adminv1.Node, error) {
	r, err := askCluster(ctx, a, idempotent, &adminv1.ListNodesRequest{}, adminv1.ClusterServiceClient.ListNodes)
	return r.GetNodes(), err
}

// MoveLog makes a node the writer of a log, and returns the previous writer, or "" if none. Errors: ErrNotFound,
// ErrForbidden, ErrUncertain.
func (a *Admin) MoveLog(ctx context.Context, log, node string) (from string, err error) {
	q := &adminv1.MoveLogRequest{LogName: log, NodeId: node}
	r, err := askCluster(ctx, a, overwriting, q, adminv1.ClusterServiceClient.MoveLog)
	return r.GetFromNodeId(), err
}

// DrainNode moves all logs off a node, and returns once it may be stopped. progress may be nil. Errors: ErrNotFound,
// ErrForbidden.
func (a *Admin) DrainNode(ctx context.Context, node string, progress func(left uint64)) error {
	safe := false
	err := receiveFrom(ctx, poolOf(a.pool), &adminv1.DrainNodeRequest{NodeId: node}, clusterOf, adminv1.ClusterServiceClient.DrainNode,
		func(m *adminv1.DrainNodeResponse) error {
			if safe = m.GetSafe(); !safe && progress != nil {
				progress(m.GetLogsLeft())
			}
			return nil
		})
	if err == nil && !safe {
		err = fmt.Errorf("%w: the node ended its answer early: it is not known whether it is drained", api.ErrUnavailable)
	}
	return err
}

// FillNode ends a drain. Errors: ErrNotFound.
func (a *Admin) FillNode(ctx context.Context, node string) error {
	_, err := askCluster(ctx, a, overwriting, &adminv1.FillNodeRequest{NodeId: node}, adminv1.ClusterServiceClient.FillNode)
	return err
}

// RemoveNode takes a node out of the cluster for ever, and returns its
// identity. Errors: ErrNotFound, ErrForbidden, ErrUncertain.
func (a *Admin) RemoveNode(ctx context.Context, node string) (identity string, err error) {
	r, err := askCluster(ctx, a, nonIdempotent, &adminv1.RemoveNodeRequest{NodeId: node}, adminv1.ClusterServiceClient.RemoveNode)
	return r.GetIdentity(), err
}

// TransferLeader makes a node the leader, any other one if node is empty, and
// returns which one leads then.
func (a *Admin) TransferLeader(ctx context.Context, node string) (leader string, err error) {
	r, err := askCluster(ctx, a, nonIdempotent, &adminv1.TransferLeaderRequest{NodeId: node}, adminv1.ClusterServiceClient.TransferLeader)
	return r.GetLeaderNodeId(), err
}

// SaveSnapshot writes the cluster's metadata to w. After an *api.IncompleteError the snapshot is
// written whole and can be restored, but the logs that the error names may have acknowledged
// entries that are only in journals.
func (a *Admin) SaveSnapshot(ctx context.Context, w io.Writer) error {
	var incomplete []string
	err := receiveFrom(ctx, poolOf(a.pool), &adminv1.SaveSnapshotRequest{}, clusterOf, adminv1.ClusterServiceClient.SaveSnapshot,
		func(m *adminv1.SaveSnapshotResponse) error {
			incomplete = append(incomplete, m.GetIncompleteLogs()...)
			_, err := w.Write(m.GetData())
			return err
		})
	if err == nil && len(incomplete) > 0 {
		return &api.IncompleteError{Logs: incomplete}
	}
	return err
}

// SaveMoment is SaveSnapshot for node.Backup. It also returns where the chains ended at the moment of the
// metadata, or why that is not known.
func (a *Admin) SaveMoment(ctx context.Context, w io.Writer) (*adminv1.Moment, error) {
	var moment *adminv1.Moment
	err := receiveFrom(ctx, poolOf(a.pool), &adminv1.SaveSnapshotRequest{Moment: true}, clusterOf, adminv1.ClusterServiceClient.SaveSnapshot,
		func(m *adminv1.SaveSnapshotResponse) error {
			if m.GetMoment() != nil {
				moment = m.GetMoment()
			}
			_, err := w.Write(m.GetData())
			return err
		})
	if err != nil {
		return nil, err
	}
	if moment == nil {
		return nil, protocolErrorf("a snapshot without its moment")
	}
	return moment, nil
}

// UpgradeCluster raises the feature level to the highest that all nodes support, and returns the old and the new level.
func (a *Admin) UpgradeCluster(ctx context.Context) (from, level uint64, err error) {
	r, err := askCluster(ctx, a, idempotent, &adminv1.UpgradeClusterRequest{}, adminv1.ClusterServiceClient.UpgradeCluster)
	return r.GetFromLevel(), r.GetLevel(), err
}

// AcceptLoss reads one chain, and records that what it has lost in the bucket is given up. wpd cluster accept-loss
// describes the effects. Errors: ErrNotFound, ErrForbidden, ErrUncertain, *BusyError.
func (a *Admin) AcceptLoss(ctx context.Context, r *adminv1.AcceptLossRequest) (*adminv1.AcceptLossResponse, error) {
	return askCluster(ctx, a, overwriting, r, adminv1.ClusterServiceClient.AcceptLoss)
}

// AcceptJournalLoss lets a chain be sealed although too few of its journals answer, and returns
// the ranges that readers now find lost. Errors: ErrNotFound, ErrInvalid.
func (a *Admin) AcceptJournalLoss(ctx context.Context, chain uint64) ([]*adminv1.LostRange, error) {
	r, err := askCluster(ctx, a, idempotent, &adminv1.AcceptJournalLossRequest{ChainEpoch: chain}, adminv1.ClusterServiceClient.AcceptJournalLoss)
	return r.GetLost(), err
}
