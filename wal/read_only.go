package wal

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

// doReadOnly is streamWriter.Do on a read-only instance. Only the writer knows and renews a log's time to live, so such
// a log lasts here until the writer deletes it.
func (s *Service) doReadOnly(ctx context.Context, r streams.Request) (streams.Result, error) {
	if r.Post != nil {
		return streams.Result{}, api.ErrReadOnly
	}
	l, err := s.logs.acquire(ctx, r.Log)
	if err != nil {
		return streams.Result{}, err
	}
	defer l.release()
	result, err := s.reads.StreamState(ctx, l.read, r)
	if err != nil {
		return streams.Result{}, err
	}
	result.Expires, err = s.fixedExpiry(l)
	return result, err
}

// fixedExpiry returns the fixed time at which a log expires; 0 if it has none. Errors: api.ErrDeleted once it has passed.
func (s *Service) fixedExpiry(l *log) (fragment.Micros, error) {
	m, err := s.meta.Log(l.id)
	if err != nil || !streams.MayExpire(m.Config.Attributes) {
		return 0, err
	}
	a, err := streams.ParseAttributes(m.Config.Attributes)
	if err != nil || a.TTL != nil {
		return 0, err
	}
	at := a.Expiry(0)
	if len(m.Holds) == 0 && at <= fragment.Micros(time.Now().UnixMicro()) {
		return 0, fmt.Errorf("log %q has expired: %w", l.name, api.ErrDeleted)
	}
	return at, nil
}
