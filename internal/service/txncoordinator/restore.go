package txncoordinator

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/trash"
	"github.com/wpd-io/wpd/wal/txn"
)

// AbortDeleted implements trash.Node.AbortDeleted.
func (s *Service) AbortDeleted(ctx context.Context, log fragment.LogID, o fragment.OpenTxn) (trash.EndedTxn, error) {
	ended, undecided, err := s.outcomeOf(ctx, log, o)
	if err != nil || !undecided {
		return ended, err
	}
	abort := &peerv1.TransactRequest{Producer: o.Producer, Epoch: int32(o.Epoch), Call: &peerv1.TransactRequest_Abort{}}
	_, refused := s.callExistingShard(ctx, int(o.Producer%shardlog.Count), abort)
	endedMeanwhile := errors.Is(refused, txn.ErrState) || errors.Is(refused, api.ErrNotFound) || errs.Has[*api.FencedError](refused)
	if refused != nil && !endedMeanwhile {
		return ended, refused
	}
	// Ask even after a success: the producer may have committed first, so that the abort has hit its next transaction.
	ended, undecided, err = s.outcomeOf(ctx, log, o)
	if err == nil && undecided {
		err = fmt.Errorf("%w: the transaction of producer %d is still open: %v", api.ErrUnavailable, o.Producer, refused)
	}
	ended.Forced = refused == nil
	return ended, err
}

// outcomeOf asks the coordinator about a transaction that is open in a deleted log.
func (s *Service) outcomeOf(ctx context.Context, log fragment.LogID, o fragment.OpenTxn) (ended trash.EndedTxn, undecided bool, _ error) {
	answer, err := s.callExistingShard(ctx, int(o.Producer%shardlog.Count), &peerv1.TransactRequest{
		Producer: o.Producer, Call: &peerv1.TransactRequest_Resolve{Resolve: &peerv1.TxnResolve{Participant: uint64(log), Serial: o.Serial}},
	})
	if errors.Is(err, api.ErrNotFound) { // a recovery has lost the shard
		return ended, false, nil
	}
	if err != nil {
		return ended, false, err
	}
	if all := answer.GetTransactions(); len(all) > 0 {
		ended.ID = all[0].GetId()
	}
	d := decisionFrom(answer.GetDecision())
	if d.Commit { // its delivery may not have reached the trash yet
		return ended, false, s.commitInTrash(ctx, d, []fragment.LogID{log})
	}
	ended.Aborted = answer.GetSerial() == o.Serial // resolve also answers with an abort if it does not know
	return ended, d.Producer == 0, nil
}

// addLastDecided adds to the answer of a resolve the producer's id, and the serial of its last decision.
func (c *coordinator) addLastDecided(resp *peerv1.TransactResponse, producer int64) {
	for _, t := range c.idsOfProducer(producer) {
		resp.Transactions = append(resp.Transactions, t.describe())
		if t.row.last.of.ID == producer {
			resp.Serial = t.row.last.serial
		}
	}
}
