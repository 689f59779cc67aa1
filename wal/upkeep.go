package wal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/reading"
)

// relocatePause is the time between attempts to move a log to its configured chain.
const relocatePause = 10 * time.Second

// relocate moves a log to the chain that its configuration asks for, for example a dedicated one. Appends wait briefly, but
// none fails.
func (s *Service) relocate(l *log) {
	s.upkeep(l, "bring a log to the chain that it is configured to be on; it stays where it is for now", s.move)
}

// releaseIdleChain gives up the dedicated chain of a log that has been idle for long.
func (s *Service) releaseIdleChain(l *log, c *chains.Chain) {
	unused := l.latest()
	s.upkeep(l, "give back a chain that is not used", func(ctx context.Context, l *log) error {
		return s.detachIfIdle(ctx, l, c, unused)
	})
}

// upkeep runs f for a log in the background, at most once per relocatePause. If f fails, it logs what.
func (s *Service) upkeep(l *log, what string, f func(context.Context, *log) error) {
	if !l.due() {
		return
	}
	s.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(s.tasks.Context(), relocatePause)
		defer cancel()
		err := f(ctx, l)
		gone := errors.Is(err, api.ErrNotFound) || errors.Is(err, reading.ErrEvicted)
		if err != nil && s.tasks.Context().Err() == nil && !gone {
			s.cfg.Logger.Warn(what, "log", l.name, "err", err)
		}
	})
}

// due reports whether relocatePause has passed since it last returned true.
func (l *log) due() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.Before(l.tended.Add(relocatePause)) {
		return false
	}
	l.tended = now
	return true
}

// move is one attempt of relocate.
func (s *Service) move(ctx context.Context, l *log) error {
	if err := l.gate.lock(ctx); err != nil {
		return err
	}
	c, next, err := s.targetChain(ctx, l)
	if next == nil || err != nil {
		l.gate.unlock()
		return err
	}
	_, err = whileDrained(ctx, s, l, fmt.Sprintf("move log %q to chain %d", l.name, uint64(next.Epoch)), func() (none struct{}, err error) {
		if err = s.detach(l, c); err == nil {
			_, err = s.attachGated(ctx, l)
		}
		return none, err
	})
	return err
}

// targetChain returns a log's current chain, and the chain that it should move to, or nil if it should stay. The caller
// holds the gate.
func (s *Service) targetChain(ctx context.Context, l *log) (c, next *chains.Chain, err error) {
	m, err := s.meta.Log(l.id)
	if err != nil {
		return nil, nil, err
	}
	s.logs.applyMetadata(l, m)
	want := s.chains.SlotFor(m)
	if c = l.currentChain(); c == nil || !c.Alive() || c.Slot() == want && !l.awaitsPromotion() {
		return c, nil, nil
	}
	if next, err = s.chains.For(ctx, want); changed(err) {
		return c, nil, nil
	}
	return c, next, err
}

// detachIfIdle is one attempt of releaseIdleChain.
func (s *Service) detachIfIdle(ctx context.Context, l *log, c *chains.Chain, unused uint64) error {
	if err := l.gate.lock(ctx); err != nil {
		return err
	}
	if l.currentChain() != c || l.latest() != unused {
		l.gate.unlock()
		return nil
	}
	_, err := whileDrained(ctx, s, l, fmt.Sprintf("give the chain of log %q back", l.name), func() (none struct{}, err error) {
		if l.latest() != unused {
			return none, nil // used after all
		}
		return none, s.detach(l, c)
	})
	return err
}
