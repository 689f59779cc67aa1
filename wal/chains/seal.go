package chains

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/metadata"
)

// seal ends a chain. It commits that the chain is being sealed, which is never undone, and then commits the seal. It
// may be repeated at any point, and by several nodes at once.
func (s *Set) seal(ctx context.Context, c *fsm.Chain) error {
	if err := s.beginSeal(ctx, c); err != nil {
		return err
	}
	return s.meta.RetryStale(ctx, func() error { return s.trySeal(ctx, c.Epoch) })
}

// sealRequest returns nil if the chain is sealed.
func (s *Set) sealRequest(ctx context.Context, e fragment.Epoch) (*segment.SealRequest, error) {
	request := &segment.SealRequest{
		Sealer: s.identity(0),
		Logger: s.cfg.Logger,
		List:   s.cfg.Stateless,
		Check: func(key string, h fragment.Head) error {
			if h.Incarnation == 0 {
				return nil
			}
			return s.meta.CheckRaftIndex(ctx, key, h.Nonce, h.Incarnation, h.Applied)
		},
	}
	if s.cfg.Stateless { // any other sealer may never read the index
		request.Cache = s.cfg.Cache
	}
	var c metadata.NotedChain
	s.meta.View(func(m *fsm.State) {
		c = metadata.NoteIn(m, e)
		request.Attached = chainmeta.Attachments(m, e)
	})
	if c.State == fsm.ChainSealed {
		return nil, nil
	}
	request.Applied = c.At.Index
	request.Chain = chainmeta.Chain(s.meta.Self.Cluster, c.Chain)
	request.Cuts = c.Cuts
	request.Durable = c.DurableHint
	request.Fresh = func(ctx context.Context) error { return s.meta.CheckFresh(ctx, c) }
	var err error
	if request.Tail, err = s.journalTail(ctx, c.Chain, len(request.Attached) > 0); err != nil {
		return nil, err
	}
	return request, nil
}

// trySeal walks a chain that is being sealed, and commits its seal. Another sealer may finish
// first, and the chain may then be collected under this one. The walk would find a different
// seal, so it is proposed only after the staleness check, which segment.Seal makes.
func (s *Set) trySeal(ctx context.Context, e fragment.Epoch) error {
	request, err := s.sealRequest(ctx, e)
	if request == nil {
		return err
	}
	done := link.Of(s.meta.Store).Expedite() // the appends to all logs of the chain wait for this
	sealed, err := segment.Seal(ctx, replacingIndexes{s.meta.Store}, *request)
	done()
	if errors.Is(err, fs.ErrNotExist) {
		err = cmp.Or(request.Fresh(ctx), err)
	}
	if err != nil {
		return err
	}
	_, err = s.meta.Propose(ctx, fsm.NewSeal(e, fsm.Seal{At: sealed.At, Index: sealed.Index}))
	if errs.Has[*fsm.StaleSealError](err) {
		return nil // it is sealed
	}
	if err != nil {
		return fmt.Errorf("commit the seal of chain %d: %w", uint64(e), err)
	}
	s.cfg.Logger.Info("sealed chain", "chain", e, "at", sealed.At, "lost", len(sealed.Lost))
	return nil
}

// replacingIndexes lets a sealer replace the index of an earlier attempt, if that was damaged since.
type replacingIndexes struct{ segment.Store }

func (s replacingIndexes) Create(ctx context.Context, key string, parts ...[]byte) error {
	if strings.HasPrefix(key, fragment.ChainsPrefix()) {
		return s.Store.Create(ctx, key, parts...)
	}
	return indexstore.CreateOrReplace(ctx, s.Store, key, parts...)
}

// createSeal ends a stopped chain of this node in the bucket alone. It writes no index, because the metadata
// can still attach logs to the chain, and all sealers must arrive at the same one.
func (s *Set) createSeal(ctx context.Context, c *Chain) error {
	request, err := s.sealRequest(ctx, c.Epoch)
	if request == nil {
		return err
	}
	request.Durable = max(request.Durable, c.Writer.Durable())
	return segment.CreateSeal(ctx, s.meta.Store, *request)
}

// beginSeal commits that a chain is being sealed, and how far its writer knows it to be durable, unless the metadata
// already has both.
func (s *Set) beginSeal(ctx context.Context, c *fsm.Chain) error {
	var durable uint64
	if mine := s.Get(c.Epoch); mine != nil {
		durable = mine.Writer.Durable()
	}
	if c.State == fsm.ChainSealing && c.DurableHint >= durable {
		return nil
	}
	sealer := s.meta.Self.Node
	if c.State == fsm.ChainSealing {
		sealer = c.Sealer // the leader may have chosen another node because this one cannot reach the bucket
	}
	if _, err := s.meta.Propose(ctx, fsm.NewBeginSeal(c.Epoch, durable, sealer)); err != nil {
		return fmt.Errorf("begin to seal chain %d: %w", uint64(c.Epoch), err)
	}
	return nil
}
