package node

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

const (
	// lossesListedMax bounds each list of an AcceptLossResponse.
	lossesListedMax = 1000
	// lossesNamedMax bounds the problems whose logs AcceptLoss can name. It is above what one chain can record.
	lossesNamedMax = 1 << 17
)

// clusterCalls is a Node with the calls of wpd.admin.v1.ClusterService that are not its methods.
type clusterCalls struct{ *Node }

func (c clusterCalls) AcceptLoss(ctx context.Context, r *adminv1.AcceptLossRequest) (*adminv1.AcceptLossResponse, error) {
	return AcceptLoss(ctx, c.Node, r)
}

// AcceptLoss is wpd cluster accept-loss for a loss in the bucket. It reads one chain at a node, and records that
// what the chain has lost is given up, unless the bucket has another copy. It returns once a checkpoint has the record.
// Errors: api.ErrNotFound, *api.BusyError, api.ErrUnavailable, api.ErrUncertain; api.ErrForbidden if the
// loss is not that of the digest, or is too large to record.
func AcceptLoss(ctx context.Context, n *Node, r *adminv1.AcceptLossRequest) (*adminv1.AcceptLossResponse, error) {
	if err := n.writable(); err != nil {
		return nil, err
	}
	e := fragment.Epoch(r.GetChainEpoch())
	chain, err := chainForLoss(ctx, n.member, e)
	if err != nil {
		return nil, err
	}
	if chain.Kind == fsm.KindJournal && chain.State == fsm.ChainSealing {
		return &adminv1.AcceptLossResponse{WaitsForJournals: true}, nil
	}
	report, err := verifyOwnBucket(ctx, n, offline.VerifyOptions{Chain: e, Keep: lossesNamedMax})
	if err != nil {
		return nil, err
	}
	objects, entries := report.Losses()
	nothingNew := len(objects)+len(entries) == 0
	switch {
	case chain.LossAccepted && nothingNew: // a repeated AcceptJournalLoss returns its result again
		return &adminv1.AcceptLossResponse{WaitsForJournals: true}, nil
	case nothingNew:
		return &adminv1.AcceptLossResponse{}, nil
	}

	loss := describeLoss(report)
	if r.GetDryRun() {
		return loss, nil
	}
	if shown := r.GetDigest(); len(shown) > 0 && !bytes.Equal(shown, loss.GetDigest()) {
		return nil, fmt.Errorf("%w: the loss of chain %d has changed since it was listed, so nothing was accepted", api.ErrForbidden, uint64(e))
	}
	if err := recordLoss(ctx, n.member, e, objects, entries); err != nil {
		return nil, err
	}
	// wpd verify --bucket looks for the record in the ordinary checkpoints, and n.checkpoint may write an interim one.
	if err := n.saver.SaveOrdinary(ctx); err != nil {
		return nil, notNow("the loss is accepted, but no checkpoint has that yet", err)
	}
	return loss, nil
}

// chainForLoss returns a chain of the current metadata.
func chainForLoss(ctx context.Context, m *cluster.Member, e fragment.Epoch) (chain *fsm.Chain, _ error) {
	if err := m.Confirm(ctx); err != nil {
		return nil, notNow("read the metadata", err)
	}
	found := false
	m.View(func(s *fsm.State) { chain, found = s.Chain(e) })
	if !found {
		return nil, fmt.Errorf("%w: chain %d", api.ErrNotFound, uint64(e))
	}
	return chain, nil
}

func describeLoss(report *offline.Report) *adminv1.AcceptLossResponse {
	objects, entries := report.Losses()
	digest := sha256.Sum256(fmt.Append(nil, objects, entries))
	loss := &adminv1.AcceptLossResponse{Digest: digest[:]}
	seen := make(map[string]bool)
	for _, o := range objects {
		if !seen[o.Key] {
			seen[o.Key] = true
			loss.ObjectsTotal += o.Count
			loss.Objects = appendListed(loss.Objects, o.Key)
		}
	}
	for _, p := range report.Problems {
		if _, losesEntries := p.LostEntries(); losesEntries && p.Repair == offline.RepairAccept {
			loss.LostTotal++
			loss.Lost = appendListed(loss.Lost, &adminv1.LostRange{LogName: p.Name, LogId: uint64(p.Log), FromLsn: uint64(p.From), ToLsn: uint64(p.To)})
		}
	}
	return loss
}

func appendListed[T any](list []T, item T) []T {
	if len(list) == lossesListedMax {
		return list
	}
	return append(list, item)
}

func recordLoss(ctx context.Context, m *cluster.Member, e fragment.Epoch, objects []fsm.LostObjects, entries []fsm.LostEntries) error {
	for _, c := range fsm.NewAcceptLosses(e, objects, entries) {
		_, err := m.Propose(ctx, c)
		if errs.Has[*fsm.InvalidError](err) {
			return fmt.Errorf("%w: accept the loss: %v", api.ErrForbidden, err)
		}
		if err != nil {
			return refusal("accept the loss", err)
		}
	}
	return nil
}
