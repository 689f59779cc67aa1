package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	workers = 16 // each has a connection of its own, and handles one entry at a time
	backlog = 64 << 20 / entryBytes
)

// natsBatches are the batch sizes of which NATS gets its best.
var natsBatches = []int{64, 256, 1024, 4096}

// pass lets the workers do the whole backlog in a new subscription or consumer. It returns the time from their start
// until the server says that all entries are done.
type pass func(context.Context) (time.Duration, error)

func workRow(ctx context.Context, t *trial, n int) error {
	w, s, err := t.startBoth(ctx, n)
	if err != nil {
		return err
	}
	if err := errors.Join(fill(ctx, w.start), fill(ctx, s.start)); err != nil {
		return err
	}
	tail, err := w.log.Tail(ctx, wpd.Linearizable())
	if err != nil {
		return err
	}
	if err := w.log.WaitUploaded(ctx, tail-1); err != nil {
		return err
	}
	var ours []*wpd.Subscription
	var theirs []*stream
	for range workers {
		c, err := t.dialWPD(ctx)
		if err != nil {
			return err
		}
		ours = append(ours, c.Subscription("workers", wpd.OfLog(w.log.Name())))
		conn, err := t.dialNATS(s.js.Conn().ConnectedUrl())
		if err != nil {
			return err
		}
		theirs = append(theirs, conn)
	}
	var ways []way
	for _, batch := range natsBatches {
		ways = append(ways, way{fmt.Sprint("batches of ", batch), passes(natsPass(theirs, batch))})
	}
	ourRounds, theirRounds, best, err := t.againstBest(ctx, passes(wpdPass(ours, tail-backlog)), ways)
	if err != nil {
		return err
	}
	title := fmt.Sprintf("%d workers, %d copies, entries done/s ÷ NATS with %s", workers, n, best)
	goal{title, 1, 2}.compare(sample.perSecond, "entries/s", ourRounds, "NATS", theirRounds)
	return nil
}

// fill appends the backlog.
func fill(ctx context.Context, start pipeline) error {
	waits := make([]appender, window)
	for range backlog / window {
		for i := range waits {
			waits[i] = start(ctx)
		}
		for _, wait := range waits {
			if err := wait(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// passes repeats a pass until the round is over.
func passes(p pass) load {
	return func(ctx context.Context, length time.Duration) (s sample, _ error) {
		for s.took < length {
			took, err := p(ctx)
			if err != nil {
				return s, err
			}
			s.count += backlog
			s.took += took
		}
		return s, nil
	}
}

// progress counts the calls of the handlers in a pass.
type progress struct {
	began   time.Time
	handled atomic.Int64
	all     chan struct{} // closed when handled reaches the backlog
}

func newProgress() *progress { return &progress{began: time.Now(), all: make(chan struct{})} }

func (p *progress) handle() {
	if p.handled.Add(1) == backlog {
		close(p.all)
	}
}

// await returns how long it has taken until all entries are handled, and the server has none left that is not done.
func (p *progress) await(ctx context.Context, left func() (uint64, error)) (time.Duration, error) {
	select {
	case <-p.all:
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	for {
		n, err := left()
		if err != nil {
			return 0, err
		}
		if n == 0 {
			break
		}
		if err := retry.Sleep(ctx, time.Millisecond); err != nil {
			return 0, err
		}
	}
	if handled := p.handled.Load(); handled != backlog {
		return 0, fmt.Errorf("%d entries were handled; want %d", handled, backlog)
	}
	return time.Since(p.began), nil
}

func wpdPass(handles []*wpd.Subscription, from wpd.LSN) pass {
	return func(ctx context.Context) (time.Duration, error) {
		s := handles[0]
		if _, err := s.Reset(ctx, wpd.ResetOptions{Start: fmt.Sprint(from)}); err != nil {
			return 0, err
		}
		running, stop := context.WithCancel(ctx)
		g, running := errgroup.WithContext(running)
		p := newProgress()
		for _, s := range handles {
			g.Go(func() error {
				return s.Work(running, wpd.WorkOptions{}, func(context.Context, wpd.Job) error {
					p.handle()
					return nil
				})
			})
		}
		took, err := p.await(running, func() (uint64, error) {
			info, err := s.Info(ctx)
			return info.Backlog, err
		})
		stop()
		return took, errors.Join(err, g.Wait(), s.Delete(ctx))
	}
}

// natsPass gives NATS its fastest way: its workers fetch ahead, and wait for no confirmation of their acknowledgements.
func natsPass(conns []*stream, batch int) pass {
	return func(ctx context.Context) (time.Duration, error) {
		js := conns[0].js
		config := jetstream.ConsumerConfig{Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: -1, AckWait: time.Minute}
		consumer, err := js.CreateConsumer(ctx, subject, config)
		if err != nil {
			return 0, err
		}
		var handles []jetstream.Consumer
		for _, conn := range conns {
			handle, err := conn.js.Consumer(ctx, subject, config.Durable)
			if err != nil {
				return 0, err
			}
			handles = append(handles, handle)
		}
		running, fail := context.WithCancelCause(ctx)
		defer fail(nil)
		p := newProgress()
		for _, handle := range handles {
			consuming, err := handle.Consume(func(m jetstream.Msg) {
				p.handle()
				if err := m.Ack(); err != nil {
					fail(err)
				}
			}, jetstream.PullMaxMessages(batch))
			if err != nil {
				return 0, err
			}
			defer consuming.Stop()
		}
		took, err := p.await(running, func() (uint64, error) {
			info, err := consumer.Info(ctx)
			if err != nil {
				return 0, err
			}
			return info.NumPending + uint64(info.NumAckPending), nil
		})
		return took, errors.Join(err, js.DeleteConsumer(ctx, subject, config.Durable))
	}
}
