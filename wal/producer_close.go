package wal

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
)

// CloseProducer implements logservice.Appends. It changes memory only, and does nothing
// unless this node writes the log.
func (s *Service) CloseProducer(ctx context.Context, log fragment.LogID, id fragment.ProducerID, epoch fragment.ProducerEpoch) error {
	l, err := s.logs.acquire(ctx, log)
	if err != nil {
		return err
	}
	defer l.release()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.chain != nil {
		l.producers.Close(id, epoch, l.attachment, l.read.Durable())
	}
	return nil
}

// ReleaseExclusive implements logservice.Appends.
func (s *Service) ReleaseExclusive(ctx context.Context, log fragment.LogID) error {
	l, err := s.logs.acquire(ctx, log)
	if err != nil {
		return err
	}
	defer l.release()
	handovers := l.handoverCount()
	if _, err := s.confirmWriter(ctx, l, handovers, s.meta.Now()); err != nil {
		return err
	}
	l.mu.Lock()
	exclusive := l.exclusive()
	l.mu.Unlock()
	if exclusive {
		_, err = s.exclude(ctx, l, handovers, 0, true)
	}
	return err
}

// exclusive reports whether the log refuses to open ordinary writers. l.mu is held.
func (l *log) exclusive() bool { return l.generation != 0 && !l.released }
