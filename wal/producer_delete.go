package wal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

// DeleteProducer implements logservice.Appends.
func (s *Service) DeleteProducer(ctx context.Context, id fragment.LogID, name string) error {
	if name == "" {
		return fmt.Errorf("%w: the producer's name is empty; only a named producer can be deleted", api.ErrInvalid)
	}
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return err
	}
	defer l.release()
	deleted, err := s.deleteProducers(ctx, l, l.handoverCount(), func() []fragment.ProducerID {
		if p := l.producers.Find(name, 0); p != nil {
			return []fragment.ProducerID{p.ID}
		}
		return nil
	})
	switch {
	case err != nil && deleted > 0:
		return fmt.Errorf("%w: producer %q may be deleted or not: %v", api.ErrUncertain, name, err)
	case err == nil && deleted == 0:
		return fmt.Errorf("producer %q of log %q: %w", name, l.name, api.ErrNotFound)
	}
	return err
}

// deleteProducers deletes the named producers that pick returns, in ascending order and under the log's lock. It
// returns once that is durable, or the state in which pick found none. With an error, those that it counts may be deleted.
func (s *Service) deleteProducers(ctx context.Context, l *log, handovers uint64, pick func() []fragment.ProducerID) (deleted int, _ error) {
	for {
		c, err := s.confirmWriter(ctx, l, handovers, s.meta.Now())
		if err != nil {
			return 0, err
		}
		deleted, n, again, err := l.deleteProducers(c, pick)
		if again {
			if err != nil {
				s.chains.Over(c, err)
			}
			if err := s.awaitUnblocked(ctx, l); err != nil {
				return 0, err
			}
			continue
		}
		if err != nil {
			return 0, err
		}
		if err := c.AwaitDurable(ctx, n); err != nil {
			return deleted, fmt.Errorf("%w: the producers of log %q are not durable: %w", api.ErrUnavailable, l.name, err)
		}
		return deleted, nil
	}
}

// deleteProducers is the part of Service.deleteProducers that runs under the log's lock. The result is valid once
// fragment n is durable.
func (l *log) deleteProducers(c *chains.Chain, pick func() []fragment.ProducerID) (deleted int, n uint64, again bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.deleted:
		return 0, 0, false, fmt.Errorf("log %d: %w", l.id, api.ErrDeleted)
	case l.chain != c || l.blocked != nil:
		return 0, 0, true, nil
	}
	ids := pick()
	if len(ids) == 0 {
		return 0, l.last, false, nil
	}
	// Without Dropped, the next writer would take a late first batch for that of a new anonymous producer.
	n, err = c.Writer.Note(nil, fragment.LogState{
		Log: l.id, Attachment: l.attachment, End: l.assigned, Time: l.time, Deleted: ids, Dropped: slices.Max(ids),
	})
	if err != nil {
		return 0, 0, true, err
	}
	for _, id := range ids {
		l.producers.Delete(id)
	}
	l.last, l.lastFence = n, n
	return len(ids), n, false, nil
}

// deletedSince returns the named producers that were deleted since the log last left c. The chain merges the state
// that it has kept with the attach record's, which would bring them back. l.mu is held.
func (l *log) deletedSince(c *chains.Chain) (ids []fragment.ProducerID) {
	kept, _ := c.Writer.State(l.id)
	for _, p := range kept.Producers {
		if p.Name != "" && l.producers.Find("", p.ID) == nil {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// expiredProducers returns the named producers that have been idle for longer than the log allows. l.mu is held.
func (l *log) expiredProducers() []fragment.ProducerID {
	if l.producerExpiry == 0 {
		return nil
	}
	return l.producers.IdleNamed(fragment.Micros(time.Now().UnixMicro()) - l.producerExpiry)
}

func (l *log) hasExpiredProducers() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.expiredProducers()) > 0
}

func (l *log) letsProducersExpire() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.producerExpiry != 0
}

// expireProducers is the upkeep of a log that has expired producers. It leaves a log that has moved to its next writer.
func (s *Service) expireProducers(ctx context.Context, l *log) error {
	handovers := l.handoverCount()
	if l.currentChain() == nil {
		return nil
	}
	_, err := s.deleteProducers(ctx, l, handovers, l.expiredProducers)
	if errors.Is(err, api.ErrMoved) {
		return nil
	}
	return err
}
