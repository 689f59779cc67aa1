package txncoordinator

import (
	"context"
	"errors"
	"math/rand/v2"

	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// idempotentIDs is the number of producer ids, from 0 on, that are for producers without a transactional id. So their
// batches never wait for a coordinator. Earlier versions drew both kinds from the whole range.
const idempotentIDs = 1 << 56

// NewIdempotentID returns the id of a producer without transactions. Nothing is stored: 56 random bits do not collide
// among the few thousand producers that a partition remembers.
func NewIdempotentID() int64 { return rand.Int64N(idempotentIDs) }

// CheckUnmarked is for a batch that is not marked as transactional, and so joins at no coordinator. It returns an
// *api.FencedError if the producer has a transactional id and was replaced. Any other error leaves that open.
// The caller may remember that a producer id is not transactional.
func (s *Service) CheckUnmarked(ctx context.Context, p txn.Producer) (transactional bool, _ error) {
	shard := int(p.ID % shardlog.Count)
	if p.ID < idempotentIDs || s.shards.Log(shard) == 0 {
		return false, nil
	}
	ctx, cancel := s.outgoing(ctx, callPatience)
	defer cancel()
	_, err := s.callShard(ctx, shard, &peerv1.TransactRequest{Producer: p.ID, Epoch: int32(p.Epoch), Call: &peerv1.TransactRequest_CheckEpoch{}})
	olderCoordinator := errors.Is(err, api.ErrInvalid)
	if olderCoordinator || errors.Is(err, api.ErrUnknownProducer) {
		return false, nil
	}
	return true, err
}

func (c *coordinator) checkEpoch(p txn.Producer) error {
	for _, t := range c.ids {
		if err := t.checkProducer(p); err != errUnknownID {
			return err
		}
	}
	return errUnknownID
}
