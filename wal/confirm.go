package wal

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
)

// Every response other than an acknowledgement is valid only if this node still writes the log. Only the metadata can
// confirm that, and it must do so after the request arrived. Acknowledgements need no confirmation, because what is durable
// in a chain stays part of it for ever.

// confirmed reports whether chain c was open at some moment after the request arrived, and applies the log's metadata of
// that moment. False means that the chain has ended.
func (s *Service) confirmed(ctx context.Context, l *log, c *chains.Chain, arrived metadata.Moment) (bool, error) {
	if err := s.meta.ConfirmSince(ctx, arrived); err != nil {
		return false, err
	}
	return s.stillOpen(ctx, l, c)
}

// stillOpen is confirmed by the metadata that this node has.
func (s *Service) stillOpen(ctx context.Context, l *log, c *chains.Chain) (bool, error) {
	var log *fsm.Log
	open := false
	s.meta.View(func(m *fsm.State) {
		log, _ = m.Log(l.id)
		x, ok := m.Chain(c.Epoch)
		open = ok && x.State == fsm.ChainOpen
	})
	s.logs.applyMetadata(l, log)
	if !open {
		s.chains.Over(c, segment.ErrSealed)
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, metadata.Timeout)
	defer cancel()
	return s.chains.AwaitLease(ctx, c)
}

// confirmFor is confirmed for a write that is not to be stored.
//
// At a stateless node a confirmation takes a read of the bucket, and a pipelined write would keep all later ones of its
// stream waiting for that. But no other node changes the metadata there, so a confirmation cannot change the verdict. It
// only tells whether there is a successor. Such a write is therefore decided at once, and only its refusal waits.
func (s *Service) confirmFor(ctx context.Context, w *write, c *chains.Chain) (bool, error) {
	if w.pipelined && s.meta.SoleProposer {
		w.confirmLater = s.meta
	} else if err := s.meta.ConfirmArrival(ctx, w.queued); err != nil {
		return false, err
	}
	return s.stillOpen(ctx, w.log, c)
}

// refuseOnceConfirmed answers with w.err, once a confirmation that begins after this call has found no successor.
// The log's lock is held. After an error, w.done is never called.
func (w *write) refuseOnceConfirmed(c *chains.Chain, v verdict) error {
	var basis uint64 // the fragment that must be durable first
	if v == verdictAnswer {
		basis = w.log.last
	}
	w.batches = nil // no budget counts them any more
	w.single[0] = fragment.Batch{}
	return w.confirmLater.AfterConfirm(func(err error) {
		if err != nil {
			w.err = err
			w.Settled(nil)
			return
		}
		if now, err := c.Writer.AfterCommit(basis, w); now || err != nil {
			w.Settled(err)
		}
	})
}

// confirmWriter attaches a log to this node, unless another node writes it. The log was attached to the returned chain at
// some moment since the request arrived. Errors: those of attached.
func (s *Service) confirmWriter(ctx context.Context, l *log, handovers uint64, arrived metadata.Moment) (*chains.Chain, error) {
	for {
		c, err := s.attached(ctx, l, handovers)
		if err != nil {
			return nil, err
		}
		if sure, err := s.confirmed(ctx, l, c, arrived); sure || err != nil {
			return c, err
		}
	}
}

// current brings this node's state of a log up to date, as of the start of the call. Errors: *api.ElsewhereError if another
// node writes the log.
func (s *Service) current(ctx context.Context, l *log) error {
	if err := s.meta.Confirm(ctx); err != nil {
		return err
	}
	return s.catchUp(ctx, l)
}

// catchUp is current for a caller that has confirmed the metadata.
func (s *Service) catchUp(ctx context.Context, l *log) error {
	for n := 0; ; n++ {
		if n > attachTries && !s.tasks.Pause(n-attachTries) {
			return api.ErrClosed
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("%w: log %q is moving to another writer: %w", api.ErrUnavailable, l.name, err)
		}
		st, err := s.chains.Locate(l.id)
		switch {
		case err != nil:
			return err
		case s.cfg.ReadOnly && st.Chain != nil: // it reads a chain that is being sealed like an open one
			return &api.ElsewhereError{Node: st.Chain.Node}
		case s.chains.Elsewhere(st) != nil && l.currentChain() != nil:
			err = s.awaitLeave(ctx, l)
		case s.chains.Elsewhere(st) != nil:
			return s.chains.Elsewhere(st)
		case st.Mine != nil && l.currentChain() == st.Mine:
			return nil
		case st.Chain != nil && st.Chain.State == fsm.ChainOpen && s.Err() != nil && l.currentChain() != nil && l.currentChain().Epoch == st.Chain.Epoch:
			return nil // a node that failed acknowledges nothing more
		case st.Mine != nil:
			_, err = s.attached(ctx, l, l.handoverCount())
		case st.Chain != nil:
			err = s.chains.AwaitSeal(ctx, st.Chain.Epoch)
		case l.currentChain() != nil:
			err = s.awaitLeave(ctx, l)
		default:
			var done bool
			if done, err = s.loadFree(ctx, l, st); done {
				return nil
			}
		}
		if err != nil {
			return err
		}
	}
}

// awaitLeave waits until this node has processed what the metadata already shows: the log was detached from its chain, or
// the chain is sealed.
func (s *Service) awaitLeave(ctx context.Context, l *log) error {
	if c := l.currentChain(); c != nil && !c.Alive() {
		return s.chains.AwaitEnd(ctx, c)
	}
	if err := l.gate.lock(ctx); err != nil {
		return err
	}
	l.gate.unlock()
	return nil
}
