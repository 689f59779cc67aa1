package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
)

// atHere has f done by this node's logs.
func atHere[T any](ctx context.Context, s *service, f func(*wal.Service) (T, error)) (T, error) {
	logs, err := s.n.here(ctx)
	if err != nil {
		var none T
		return none, err
	}
	return f(logs)
}

// nothing is the answer of a call that has none.
type nothing struct{}

// Create implements api.Service.
func (s *service) Create(ctx context.Context, name string, c api.LogConfig) (api.LogInfo, error) {
	return atHere(ctx, s, func(l *wal.Service) (api.LogInfo, error) { return l.Create(ctx, name, c) })
}

// Lookup implements api.Service.
func (s *service) Lookup(ctx context.Context, name string) (fragment.LogID, error) {
	return atHere(ctx, s, func(l *wal.Service) (fragment.LogID, error) { return l.Lookup(ctx, name) })
}

// Info implements api.Service.
func (s *service) Info(ctx context.Context, log fragment.LogID) (api.LogInfo, error) {
	return atHere(ctx, s, func(l *wal.Service) (api.LogInfo, error) {
		_, addr := s.n.journalWriter(log)
		info, done, err := askWriter(ctx, s, addr, func(ctx context.Context, writer *client.Service) (api.LogInfo, error) { return writer.Info(ctx, log) })
		if done {
			return info, err
		}
		if info, err = l.Info(ctx, log); err == nil {
			s.addWritersTail(ctx, &info)
		}
		return info, err
	})
}

// List implements api.Service.
func (s *service) List(ctx context.Context, prefix, after string, limit int) ([]api.LogInfo, error) {
	return atHere(ctx, s, func(l *wal.Service) ([]api.LogInfo, error) { return l.List(ctx, prefix, after, limit) })
}

// Configure implements api.Service.
func (s *service) Configure(ctx context.Context, log fragment.LogID, version uint64, c api.LogConfig) (api.LogInfo, error) {
	return atHere(ctx, s, func(l *wal.Service) (api.LogInfo, error) { return l.Configure(ctx, log, version, c) })
}

// Trim implements api.Service.
func (s *service) Trim(ctx context.Context, log fragment.LogID, before fragment.LSN) error {
	_, err := atHere(ctx, s, func(l *wal.Service) (nothing, error) { return nothing{}, l.Trim(ctx, log, before) })
	return err
}

// Tail implements api.Service.
func (s *service) Tail(ctx context.Context, log fragment.LogID, level api.Level) (fragment.LSN, error) {
	tail, _, err := s.TailAge(ctx, log, level)
	return tail, err
}

// TailAge implements server.Aged.
func (s *service) TailAge(ctx context.Context, log fragment.LogID, level api.Level) (tail fragment.LSN, age time.Duration, err error) {
	_, err = atHere(ctx, s, func(l *wal.Service) (_ nothing, err error) {
		_, addr := s.n.journalWriter(log)
		_, done, err := askWriter(ctx, s, addr, func(ctx context.Context, writer *client.Service) (_ nothing, err error) {
			tail, age, err = writer.TailAge(ctx, log, level)
			return nothing{}, err
		})
		if !done {
			tail, age, err = l.TailAge(ctx, log, level)
		}
		return nothing{}, err
	})
	return tail, age, err
}

// Read implements api.Service.
func (s *service) Read(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
	return atHere(ctx, s, func(l *wal.Service) (api.Stream, error) { return s.read(ctx, l, r) })
}

// Producer implements api.Service.
func (s *service) Producer(ctx context.Context, log fragment.LogID, name string) (api.ProducerInfo, error) {
	return atHere(ctx, s, func(l *wal.Service) (api.ProducerInfo, error) { return l.Producer(ctx, log, name) })
}

// Producers implements api.Service.
func (s *service) Producers(ctx context.Context, log fragment.LogID, after string, limit int) ([]api.ProducerInfo, error) {
	return atHere(ctx, s, func(l *wal.Service) ([]api.ProducerInfo, error) { return l.Producers(ctx, log, after, limit) })
}

// Limits implements server.Logs.
func (s *service) Limits(log fragment.LogID) (fragment.Limits, error) {
	if logs := s.n.opened(); logs != nil {
		return logs.Limits(log)
	}
	return fragment.Limits{}, fmt.Errorf("%w: %s", api.ErrUnavailable, starting)
}

// Delete implements api.Service. The writer does it, so that it acknowledges
// nothing to a log that is gone.
func (s *service) Delete(ctx context.Context, log fragment.LogID) error {
	var unknown error // of an earlier try, which may have deleted the log
	_, err := atWriter(ctx, s, log, true, func(ctx context.Context, l api.Service) (nothing, error) {
		err := l.Delete(ctx, log)
		if errors.Is(err, api.ErrUncertain) {
			unknown = err
		}
		return nothing{}, err
	})
	if err == nil || unknown == nil {
		return err
	}
	// If the log is gone, it does not matter which try removed it.
	if s.n.member.Confirm(ctx) == nil && !s.n.hasLog(log) {
		return nil
	}
	return unknown
}

// OpenProducer implements api.Service.
func (s *service) OpenProducer(ctx context.Context, r api.OpenRequest) (api.Opened, error) {
	return atWriter(ctx, s, r.Log, r.Epoch == 0, func(ctx context.Context, l api.Service) (api.Opened, error) {
		return l.OpenProducer(ctx, r)
	})
}

// SetHold implements api.Retention.
func (s *service) SetHold(ctx context.Context, log fragment.LogID, h api.Hold) (api.Hold, error) {
	return atHere(ctx, s, func(l *wal.Service) (api.Hold, error) { return l.SetHold(ctx, log, h) })
}

// ReleaseHold implements api.Retention.
func (s *service) ReleaseHold(ctx context.Context, log fragment.LogID, name string) error {
	_, err := atHere(ctx, s, func(l *wal.Service) (nothing, error) { return nothing{}, l.ReleaseHold(ctx, log, name) })
	return err
}

// TrimBefore implements api.Retention.
func (s *service) TrimBefore(ctx context.Context, log fragment.LogID, t fragment.Micros) (fragment.LSN, error) {
	return atHere(ctx, s, func(l *wal.Service) (fragment.LSN, error) { return l.TrimBefore(ctx, log, t) })
}
