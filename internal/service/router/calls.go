package router

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/reading"
)

// locally calls f with this node's logs.
func locally[T any](ctx context.Context, s *Router, f func(*wal.Service) (T, error)) (T, error) {
	logs, err := s.AwaitLocal(ctx)
	if err != nil {
		var none T
		return none, err
	}
	result, err := f(logs)
	return result, s.Explain(err)
}

// nothing is the answer of a call that has none.
type nothing struct{}

// Create implements logservice.Catalog.
func (s *Router) Create(ctx context.Context, name string, c api.LogConfig) (api.LogInfo, error) {
	return locally(ctx, s, func(l *wal.Service) (api.LogInfo, error) { return l.Create(ctx, name, c) })
}

// Lookup implements logservice.Catalog.
func (s *Router) Lookup(ctx context.Context, name string) (logservice.Found, error) {
	return locally(ctx, s, func(l *wal.Service) (logservice.Found, error) {
		id, err := l.Lookup(ctx, name)
		return logservice.Found{ID: id, Journal: err == nil && s.WantsJournals(id)}, err
	})
}

// Info implements logservice.Catalog.
func (s *Router) Info(ctx context.Context, log fragment.LogID, detail api.Detail) (api.LogInfo, error) {
	return locally(ctx, s, func(l *wal.Service) (api.LogInfo, error) {
		_, addr := s.journalWriter(log)
		info, done, err := askWriter(ctx, s, addr, func(ctx context.Context, writer *client.Service) (api.LogInfo, error) {
			return writer.Info(ctx, log, detail)
		})
		if done {
			return info, err
		}
		if info, err = l.Info(ctx, log, detail); err == nil {
			s.addWritersTail(ctx, &info)
		}
		return info, err
	})
}

// Configure implements logservice.Catalog.
func (s *Router) Configure(ctx context.Context, log fragment.LogID, version uint64, c api.LogConfig) (api.LogInfo, error) {
	return locally(ctx, s, func(l *wal.Service) (api.LogInfo, error) { return l.Configure(ctx, log, version, c) })
}

// Tail implements logservice.Reads.
func (s *Router) Tail(ctx context.Context, log fragment.LogID, level api.Level) (tail fragment.LSN, age time.Duration, err error) {
	_, err = locally(ctx, s, func(l *wal.Service) (_ nothing, err error) {
		if err := s.checkPosition(ctx, log, level.AtLeast+1, level.Incarnation); err != nil {
			return nothing{}, err
		}
		level.Incarnation = 0
		_, addr := s.journalWriter(log)
		_, done, err := askWriter(ctx, s, addr, func(ctx context.Context, writer *client.Service) (_ nothing, err error) {
			tail, age, err = writer.Tail(ctx, log, level)
			return nothing{}, err
		})
		if !done {
			tail, age, err = l.Tail(ctx, log, level)
		}
		return nothing{}, err
	})
	return tail, age, err
}

// Read implements logservice.Reads.
func (s *Router) Read(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
	return s.readKeepingAlive(ctx, r)
}

// openRead is Read without the renewal of a time to live.
func (s *Router) openRead(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
	return reading.Open(ctx, s.openForward, r)
}

func (s *Router) openForward(ctx context.Context, r api.ReadRequest) (api.Stream, error) {
	return locally(ctx, s, func(l *wal.Service) (api.Stream, error) {
		if r.From == api.FromLSN {
			if err := s.checkPosition(ctx, r.Log, fragment.LSN(r.Value), r.Level.Incarnation); err != nil {
				return nil, err
			}
		}
		r.Level.Incarnation = 0 // the stream's later positions are of this one
		return s.readInHistory(ctx, l, r)
	})
}

// RowsByRecordTime is that of wal.Service. Every node can read the indexes.
func (s *Router) RowsByRecordTime(ctx context.Context, log fragment.LogID, from, to fragment.LSN, millis int64) (fragment.LSN, []fragment.Row, error) {
	logs, err := s.AwaitLocal(ctx)
	if err != nil {
		return 0, nil, err
	}
	return logs.RowsByRecordTime(ctx, log, from, to, millis)
}

// Producer implements logservice.Appends.
func (s *Router) Producer(ctx context.Context, log fragment.LogID, name string) (api.ProducerInfo, error) {
	return locally(ctx, s, func(l *wal.Service) (api.ProducerInfo, error) { return l.Producer(ctx, log, name) })
}

// Producers implements logservice.Appends.
func (s *Router) Producers(ctx context.Context, log fragment.LogID, after string, limit int) ([]api.ProducerInfo, error) {
	return locally(ctx, s, func(l *wal.Service) ([]api.ProducerInfo, error) { return l.Producers(ctx, log, after, limit) })
}

// Limits implements logservice.Router.
func (s *Router) Limits(log fragment.LogID) (fragment.Limits, error) {
	if logs := s.Local(); logs != nil {
		return logs.Limits(log)
	}
	return fragment.Limits{}, fmt.Errorf("%w: %s", api.ErrUnavailable, s.Starting())
}

// Erase implements logservice.Catalog.
func (s *Router) Erase(ctx context.Context, r logservice.Delete) (outcome error) {
	defer s.logOutcome(ctx, r.Log, changelog.Erased)(&outcome)
	_, err := locally(ctx, s, func(l *wal.Service) (nothing, error) {
		return nothing{}, l.EraseAfter(ctx, r.Log, func() error { return s.Delete(ctx, r) })
	})
	return err
}

// EraseKey implements keys.Eraser.
func (s *Router) EraseKey(ctx context.Context, id keys.ID) error {
	_, err := locally(ctx, s, func(l *wal.Service) (nothing, error) { return nothing{}, l.KeyEraser().EraseKey(ctx, id) })
	return err
}

// OpenProducer implements logservice.Appends.
func (s *Router) OpenProducer(ctx context.Context, r api.OpenRequest) (o api.Opened, err error) {
	err = s.atWriter(ctx, r.Log, r.Epoch == 0, func(ctx context.Context, l writer) (err error) {
		o, err = l.OpenProducer(ctx, r)
		return err
	})
	return o, err
}

// CloseProducer implements logservice.Appends.
func (s *Router) CloseProducer(ctx context.Context, log fragment.LogID, id fragment.ProducerID, epoch fragment.ProducerEpoch) error {
	if identity, _ := s.OwnerOf(log); identity == "" && !s.single() {
		return nil // no table would keep it, so the log is not placed for this
	}
	return s.atWriter(ctx, log, true, func(ctx context.Context, l writer) error { return l.CloseProducer(ctx, log, id, epoch) })
}

// ReleaseExclusive implements logservice.Appends.
func (s *Router) ReleaseExclusive(ctx context.Context, log fragment.LogID) error {
	return s.atWriter(ctx, log, false, func(ctx context.Context, l writer) error { return l.ReleaseExclusive(ctx, log) })
}

// DeleteProducer implements logservice.Appends.
func (s *Router) DeleteProducer(ctx context.Context, log fragment.LogID, name string) error {
	return s.atWriter(ctx, log, false, func(ctx context.Context, l writer) error { return l.DeleteProducer(ctx, log, name) })
}

// CursorsAtWriter implements cursors.Config.AtWriter.
func (s *Router) CursorsAtWriter(ctx context.Context, log fragment.LogID, repeatable bool, f func(context.Context, logservice.Cursors) error) error {
	return s.atWriter(ctx, log, repeatable, func(ctx context.Context, l writer) error {
		if remote, ok := l.(*client.Service); ok {
			return f(ctx, remote)
		}
		return f(ctx, nil) // this node writes the log
	})
}

// SubscriptionsAtWriter is CursorsAtWriter for subscriptions.
func (s *Router) SubscriptionsAtWriter(ctx context.Context, log fragment.LogID, repeatable bool, f func(context.Context, logservice.Subscriptions) error) error {
	return s.atWriter(ctx, log, repeatable, func(ctx context.Context, l writer) error {
		remote, _ := l.(logservice.Subscriptions) // nil if this node writes the log
		return f(ctx, remote)
	})
}

// Fork implements logservice.Catalog.
func (s *Router) Fork(ctx context.Context, r api.ForkRequest) (api.LogInfo, error) {
	return locally(ctx, s, func(l *wal.Service) (api.LogInfo, error) {
		if r.At == 0 { // a transaction without a marker is aborted in the fork, even if its commit was acknowledged
			if err := s.txns.settle(ctx, r.Source); err != nil {
				return api.LogInfo{}, err
			}
		}
		return l.Fork(ctx, r)
	})
}

// Filter implements logservice.Reads.
func (s *Router) Filter(ctx context.Context, r api.FilterRequest) (api.FilterStream, error) {
	scan, err := filter.Open(ctx, s, r)
	if err != nil {
		return nil, err
	}
	return scan, nil
}

// SetHold implements logservice.Retention.
func (s *Router) SetHold(ctx context.Context, log fragment.LogID, h api.Hold) (api.Hold, error) {
	return locally(ctx, s, func(l *wal.Service) (api.Hold, error) { return l.SetHold(ctx, log, h) })
}

// ReleaseHold implements logservice.Retention.
func (s *Router) ReleaseHold(ctx context.Context, log fragment.LogID, name string) error {
	_, err := locally(ctx, s, func(l *wal.Service) (nothing, error) { return nothing{}, l.ReleaseHold(ctx, log, name) })
	return err
}
