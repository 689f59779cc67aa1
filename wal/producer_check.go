package wal

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

var errProducersUnknown = errors.New("this node does not have the log's producers yet")

// CheckProducer is for package router. It checks a claim's named producer, at a node that writes the log or while
// the log has no writer, and does not attach the log. Its errors are those of logservice.ClaimResults.
//
// confirmed says that the caller has confirmed the metadata since its request arrived. The call then waits for a
// take-over and for the log's state. Otherwise it waits only for a fence to become durable.
func (s *Service) CheckProducer(ctx context.Context, c logservice.Claim, confirmed bool) error {
	l, err := s.logs.acquire(ctx, c.Log)
	if err == nil {
		defer l.release()
	}
	if err == nil && confirmed {
		err = s.meta.RetryStale(ctx, func() error { return s.catchUp(ctx, l) })
	} else if err == nil {
		err = s.producersAtHand(l)
	}
	if errors.Is(err, api.ErrDeleted) {
		return err
	}
	if err != nil {
		return logservice.ClaimUnanswered(err)
	}

	l.mu.Lock()
	loaded, chain := l.loaded, l.chain
	fence := l.lastFence
	var refusal error
	switch p := l.producers.Find("", c.Producer); {
	case p == nil:
		refusal = fmt.Errorf("producer %d: %w", c.Producer, api.ErrUnknownProducer)
	case p.Epoch > c.Epoch:
		refusal = &api.FencedError{What: "producer epoch", Have: uint64(c.Epoch), Want: uint64(p.Epoch)}
	}
	l.mu.Unlock()
	if !loaded { // the chain was sealed meanwhile, perhaps without the table's last changes
		return logservice.ClaimUnanswered(errProducersUnknown)
	}
	if refusal == nil {
		return nil
	}
	if err := chain.AwaitDurable(ctx, fence); err != nil {
		return logservice.ClaimUnanswered(err)
	}
	return refusal
}

// producersAtHand returns nil if the log's producer table is current, as far as this node's metadata tell. For a log
// without a writer it starts to load the table. That is needed once: only a writer can change the table.
func (s *Service) producersAtHand(l *log) error {
	st, err := s.chains.Locate(l.id)
	switch {
	case err != nil:
		return err
	case st.Mine != nil && l.currentChain() == st.Mine:
		return nil
	case st.Chain != nil:
		return errProducersUnknown
	case l.Knows(st.Last.Attachment):
		return nil
	}
	s.upkeep(l, "load the producers of a log for a client that watches one", func(ctx context.Context, l *log) error {
		return s.meta.RetryStale(ctx, func() error {
			_, err := s.loadFree(ctx, l, st)
			return err
		})
	})
	return errProducersUnknown
}
