package txncoordinator

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/txn"
)

// AbortAt aborts the whole transaction that a producer has open in a log, unless it is decided.
func (s *Service) AbortAt(ctx context.Context, log fragment.LogID, p txn.Producer) error {
	if err := s.Settle(ctx, log); err != nil {
		return err
	}
	open, err := s.Open(ctx, log)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(open, func(o fragment.OpenTxn) bool { return o.Producer == p.ID }) {
		return fmt.Errorf("%w: producer %d has no open transaction in the partition", txn.ErrState, p.ID)
	}
	_, err = s.callExistingShard(ctx, int(p.ID%shardlog.Count), &peerv1.TransactRequest{Producer: p.ID, Epoch: int32(p.Epoch), Call: &peerv1.TransactRequest_Abort{}})
	return err
}

// abortForOperator ends the open transaction of an id or, without one, of a producer.
func (c *coordinator) abortForOperator(ctx context.Context, id string, p txn.Producer) error {
	t := c.ids[id]
	if id == "" {
		t = cmp.Or(c.idsOfProducer(p.ID)...)
	}
	if t == nil || !t.row.exists() {
		return notFound(id)
	}
	return c.exclusively(ctx, t, func() error {
		if id == "" && p != t.row.producer {
			return t.fencedError(p)
		}
		if !t.isOpen() {
			return fmt.Errorf("%w: %q has no open transaction; its state is %s", txn.ErrState, t.row.id, t.state())
		}
		defer c.awaitDeliveryBriefly(ctx, t)
		return c.forceAbort(ctx, t, byOperator)
	})
}
