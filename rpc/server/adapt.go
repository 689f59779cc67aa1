package server

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/logservice"
	"github.com/wpd-io/wpd/internal/membership/health"
	"github.com/wpd-io/wpd/wal/api"
)

// adaptedLogs is Config.Logs as a logcall.Logs. A user's implementation may lack the optional
// interfaces. Retention and Forks are then nil, and their gRPC services are not registered.
type adaptedLogs struct {
	Logs
	Aged
	api.Writers
	api.Retention
	api.Forks
	supersedable
	trash      logservice.Removals
	withdrawal *health.Withdrawal
	eraser     api.Eraser          // may be nil
	deleter    api.ProducerDeleter // may be nil
	recoveries recoveries          // may be nil
	imports    importingLogs       // may be nil
	noWriters  bool
}

// recoveries is an optional part of Logs.
type recoveries interface{ Incarnation() uint64 }

// supersedable is an optional part of Logs, whose node a newer instance or a recovery can replace.
type supersedable interface {
	// Refusal returns the error of all calls from then on, and nil before.
	Refusal() error
	// Explain adds that cause to the error of a call that it has interrupted.
	Explain(error) error
}

// withdrawing is an optional part of Logs, whose node sends its clients to other nodes while it is sick.
type withdrawing interface{ Withdrawal() *health.Withdrawal }

func adapt(l Logs) *adaptedLogs {
	a := &adaptedLogs{Logs: l, Aged: fallback{l}, Writers: fallback{l}, supersedable: fallback{l}, noWriters: true}
	if s, ok := l.(supersedable); ok {
		a.supersedable = s
	}
	a.withdrawal = &health.Withdrawal{}
	if w, ok := l.(withdrawing); ok {
		a.withdrawal = w.Withdrawal()
	}
	if aged, ok := l.(Aged); ok {
		a.Aged = aged
	}
	if w, ok := l.(api.Writers); ok {
		a.Writers, a.noWriters = w, false
	}
	a.trash = logservice.LogsOf(l)
	a.Retention, _ = l.(api.Retention)
	a.Forks, _ = l.(api.Forks)
	a.eraser, _ = l.(api.Eraser)
	a.deleter, _ = l.(api.ProducerDeleter)
	a.recoveries, _ = l.(recoveries)
	a.imports, _ = l.(importingLogs)
	return a
}

// incarnation returns the cluster's, or 0 if the logs do not know of recoveries.
func (a *adaptedLogs) incarnation() uint64 {
	if a.recoveries == nil {
		return 0
	}
	return a.recoveries.Incarnation()
}

// fallback implements Aged, api.Writers and supersedable for Logs that do not.
type fallback struct{ Logs }

func (fallback) Refusal() error { return nil }

func (fallback) Explain(err error) error { return err }

func (f fallback) TailAge(ctx context.Context, log fragment.LogID, l api.Level) (fragment.LSN, time.Duration, error) {
	tail, err := f.Tail(ctx, log, l)
	return tail, 0, err
}

func (fallback) CloseProducer(context.Context, fragment.LogID, fragment.ProducerID, fragment.ProducerEpoch) error {
	return nil // the producer expires when it is idle
}

func (fallback) ReleaseExclusive(context.Context, fragment.LogID) error {
	return fmt.Errorf("%w: this service cannot release an exclusive log", api.ErrInvalid)
}
