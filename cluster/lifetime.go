package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// slotsMax bounds how many calls wait for Raft at once, and so their goroutines and memory.
// Further calls block until a slot is free.
const slotsMax = 256

// lifetime says whether a member has failed or is closing, and keeps track of its goroutines.
type lifetime struct {
	life    context.Context // ends when closing is closed
	endLife context.CancelFunc
	closing chan struct{}

	failed      chan struct{} // closed by the first fail
	failOnce    sync.Once
	cause       error // why it failed; set before failed is closed
	failedGauge prometheus.Gauge
	logger      *slog.Logger

	// slots bounds the proposals and confirmations under way.
	slots chan struct{}

	// running counts the member's goroutines. mu ensures that none is added once Close waits
	// for them.
	running sync.WaitGroup
	mu      sync.Mutex
	closed  bool // guarded by mu
}

func newLifetime(logger *slog.Logger, failedGauge prometheus.Gauge) *lifetime {
	l := &lifetime{
		closing:     make(chan struct{}),
		failed:      make(chan struct{}),
		failedGauge: failedGauge,
		logger:      logger,
		slots:       make(chan struct{}, slotsMax),
	}
	l.life, l.endLife = context.WithCancel(context.Background())
	return l
}

func (l *lifetime) fail(err error) {
	l.failOnce.Do(func() {
		l.cause = err
		l.failedGauge.Set(1)
		close(l.failed)
		if errors.Is(err, ErrSuperseded) { // the end of every overlapping deploy
			l.logger.Warn("this instance is superseded, and must stop", "err", err)
			return
		}
		l.logger.Error("cluster member has failed, the node must stop", "err", err)
	})
}

// failure is Member.Err.
func (l *lifetime) failure() error {
	select {
	case <-l.failed:
		return fmt.Errorf("%w: %w", ErrFailed, l.cause)
	default:
		return nil
	}
}

// refuseSpawns makes spawn return false from now on.
func (l *lifetime) refuseSpawns() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
}

// signalClosing tells the goroutines to end.
func (l *lifetime) signalClosing() {
	close(l.closing)
	l.endLife()
}

// run calls f in a goroutine that Close waits for, and returns f's error. If ctx ends while f
// runs, it returns an *UncertainError at once. Its other errors mean that f was not called.
func (l *lifetime) run(ctx context.Context, f func() error) error {
	select {
	case l.slots <- struct{}{}:
	case <-l.closing:
		return ErrClosed
	case <-l.failed:
		return l.failure()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	done := make(chan error, 1)
	if !l.spawn(func() {
		defer func() { <-l.slots }()
		done <- f()
	}) {
		<-l.slots
		return ErrClosed
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return &UncertainError{Err: context.Cause(ctx)}
	}
}

// spawn runs f in a goroutine that Close waits for. It returns false if the member is closed.
func (l *lifetime) spawn(f func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	l.running.Go(f)
	return true
}

// usable returns an error if the member has failed or is closing, or if ctx has ended.
func (l *lifetime) usable(ctx context.Context) error {
	if err := l.usableNow(); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return nil
}

func (l *lifetime) usableNow() error {
	if err := l.failure(); err != nil {
		return err
	}
	select {
	case <-l.closing:
		return ErrClosed
	default:
		return nil
	}
}
