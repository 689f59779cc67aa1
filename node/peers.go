package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/service/router"
	"github.com/wpd-io/wpd/rpc/peer"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/reading"
)

// peers asks other nodes: for package cluster, which knows their addresses, and for
// package wal, which knows who they are.
type peers struct {
	client *peer.Client
	addr   func(identity string) string // where a node serves; empty: not known
}

var (
	_ cluster.Peers = (*peers)(nil)
	_ reading.Peers = (*peers)(nil)
)

// Introduce implements cluster.Peers.
func (p *peers) Introduce(id fragment.ClusterID, identity string) {
	p.client.Introduce(id.String(), identity)
}

// Propose implements cluster.Peers.
func (p *peers) Propose(ctx context.Context, to health.Callee, command []byte) (uint64, error) {
	r, err := p.client.Propose(ctx, to, &peerv1.ProposeRequest{Command: command})
	return r.GetIndex(), toCluster(err)
}

// Confirm implements cluster.Peers.
func (p *peers) Confirm(ctx context.Context, to health.Callee) (uint64, error) {
	r, err := p.client.Confirm(ctx, to)
	return r.GetIndex(), toCluster(err)
}

// Renew implements cluster.Peers.
func (p *peers) Renew(ctx context.Context, to health.Callee, r cluster.Renewal) (cluster.Renewed, error) {
	a, err := p.client.Renew(ctx, to, renewalTo(r))
	if err != nil {
		return cluster.Renewed{}, toCluster(err)
	}
	return renewedFrom(a), nil
}

// Place implements cluster.Peers.
func (p *peers) Place(ctx context.Context, to health.Callee, log fragment.LogID) (string, error) {
	r, err := p.client.Place(ctx, to, &peerv1.PlaceRequest{LogId: uint64(log)})
	return r.GetIdentity(), toCluster(err)
}

// Join implements cluster.Peers.
func (p *peers) Join(ctx context.Context, to health.Callee, r cluster.JoinRequest) (cluster.Joined, error) {
	a, err := p.client.Join(ctx, to, joinTo(r))
	return cluster.Joined{Refusal: cluster.Refusal(a.GetRefusal()), Holder: a.GetHolder()}, toCluster(err)
}

// toCluster puts what another node said, or that it said nothing, into the words
// of package cluster.
func toCluster(err error) error {
	if err == nil {
		return nil
	}
	if broken, ok := errors.AsType[*peer.BrokenError](err); ok {
		if !broken.Sent {
			return fmt.Errorf("%w: %w", cluster.ErrUnreachable, err)
		}
		return err
	}
	said, ok := errors.AsType[*peer.Error](err)
	switch {
	case ok:
	case errors.Is(err, api.ErrUncertain): // a handler that broke down
		return &cluster.UncertainError{Err: err}
	case errors.Is(err, api.ErrUnavailable): // too many calls
		return fmt.Errorf("%w: %w", cluster.ErrBusy, err)
	default:
		// A refusal of the layers below: what they refuse was not done.
		return &cluster.RefusedError{Reason: err.Error()}
	}
	switch said.Reason {
	case peerv1.ErrorReason_ERROR_REASON_NOT_LEADER:
		return &cluster.NotLeaderError{Leader: said.Leader}
	case peerv1.ErrorReason_ERROR_REASON_BUSY:
		return fmt.Errorf("%w: %w", cluster.ErrBusy, err)
	case peerv1.ErrorReason_ERROR_REASON_CLOSED:
		return fmt.Errorf("%w: %w", cluster.ErrClosed, err)
	case peerv1.ErrorReason_ERROR_REASON_REFUSED:
		return &cluster.RefusedError{Reason: said.Text}
	}
	return &cluster.UncertainError{Err: err}
}

// Follow implements reading.Peers.
func (p *peers) Follow(ctx context.Context, node string, epoch fragment.Epoch) (reading.FeedStream, error) {
	to, err := p.find(node)
	if err != nil {
		return nil, err
	}
	f, err := p.client.Follow(ctx, to, &peerv1.FollowRequest{ChainEpoch: uint64(epoch)})
	if err != nil {
		return nil, router.PeerError(err)
	}
	return f, nil
}

// Subscribe implements reading.Peers.
func (p *peers) Subscribe(ctx context.Context, node string, epoch fragment.Epoch, logs []uint64) error {
	to, err := p.find(node)
	if err != nil {
		return err
	}
	return p.client.Subscribe(ctx, to, &peerv1.SubscribeRequest{ChainEpoch: uint64(epoch), LogIds: logs})
}

// UploadChain implements reading.Peers.
func (p *peers) UploadChain(ctx context.Context, node string, epoch fragment.Epoch) error {
	to, err := p.find(node)
	if err != nil {
		return err
	}
	return p.client.UploadChain(ctx, to, &peerv1.UploadChainRequest{Epoch: uint64(epoch)})
}

// Tail implements reading.Peers.
func (p *peers) Tail(ctx context.Context, node string, log fragment.LogID, known fragment.LSN) (fragment.LSN, error) {
	to, err := p.find(node)
	if err != nil {
		return 0, err
	}
	r, err := p.client.Tail(ctx, to, &peerv1.TailRequest{LogId: uint64(log), KnownLsn: uint64(known)})
	return fragment.LSN(r.GetTailLsn()), router.PeerError(err)
}

// Release has a node hand a log over. Errors are those of wal/api.
func (p *peers) Release(ctx context.Context, node string, log fragment.LogID) error {
	to, err := p.find(node)
	if err != nil {
		return err
	}
	_, err = p.client.Release(ctx, to, &peerv1.ReleaseRequest{LogId: uint64(log)})
	return router.PeerError(err)
}

// Take has a node become the writer of a log that has none. Errors are those of wal/api.
func (p *peers) Take(ctx context.Context, node string, log fragment.LogID) error {
	to, err := p.find(node)
	if err != nil {
		return err
	}
	_, err = p.client.Take(ctx, to, &peerv1.TakeRequest{LogId: uint64(log)})
	return router.PeerError(err)
}

func (p *peers) find(node string) (health.Callee, error) {
	addr := p.addr(node)
	if addr == "" {
		return health.Callee{}, fmt.Errorf("%w: node %s has no address", api.ErrUnavailable, node)
	}
	return health.Callee{Identity: node, Addr: addr}, nil
}
