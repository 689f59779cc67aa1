package wal

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/producers"
)

// Producer implements logservice.Appends.
func (s *Service) Producer(ctx context.Context, id fragment.LogID, name string) (api.ProducerInfo, error) {
	all, err := s.named(ctx, id, func(t *producers.Table) []api.ProducerInfo { return t.Named(name) })
	switch {
	case err != nil:
		return api.ProducerInfo{}, err
	case len(all) == 0:
		return api.ProducerInfo{}, fmt.Errorf("producer %q of log %d: %w", name, id, api.ErrNotFound)
	}
	return all[0], nil
}

// Producers implements logservice.Appends.
func (s *Service) Producers(ctx context.Context, id fragment.LogID, after string, limit int) ([]api.ProducerInfo, error) {
	if limit <= 0 {
		limit = 1000
	}
	return s.named(ctx, id, func(t *producers.Table) []api.ProducerInfo { return t.List(after, limit) })
}

// named returns the named producers that pick selects. The result is durable, and current as of the start of the call.
func (s *Service) named(ctx context.Context, id fragment.LogID, pick func(*producers.Table) []api.ProducerInfo) ([]api.ProducerInfo, error) {
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return nil, err
	}
	defer l.release()
	err = s.current(ctx, l)
	switch {
	case errs.Has[*api.ElsewhereError](err): // read the durable state from the bucket instead
		p, err := s.producersThere(ctx, l)
		if err != nil {
			return nil, err
		}
		return pick(p), nil
	case err != nil:
		return nil, err
	}
	l.mu.Lock()
	all, c, n := pick(&l.producers), l.chain, l.last
	l.mu.Unlock()
	if c == nil {
		return all, nil
	}
	if unsure := c.AwaitCommitted(ctx, n); unsure != nil {
		return nil, fmt.Errorf("%w: the answer is not durable yet: %w", api.ErrUnavailable, unsure)
	}
	return all, nil
}

// producersThere reads the producer table of a log that another node writes.
func (s *Service) producersThere(ctx context.Context, l *log) (*producers.Table, error) {
	if st, err := s.chains.Locate(l.id); err == nil && st.Chain != nil && st.Chain.Kind == fsm.KindJournal {
		if err := s.reads.Newest(ctx, l.read); err != nil { // it makes the writer upload
			return nil, err
		}
	}
	m, err := s.meta.Log(l.id)
	if err != nil {
		return nil, err
	}
	state, _, err := s.reads.StateOf(ctx, m)
	if err != nil {
		return nil, err
	}
	p := producers.New(state, s.cfg.AnonymousProducersMax)
	return &p, nil
}
