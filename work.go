package wpd

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/wpd-io/wpd/rpc/client/worker"
	"github.com/wpd-io/wpd/wal/api"
)

// WorkOptions configures Subscription.Work. The zero value handles one entry at a time, until the context ends.
type WorkOptions struct {
	Concurrency int // the most handlers that run at a time; 0 means 1

	// Order, MaxAttempts and DeadLetters define a new subscription. If one is not zero and differs from that of an
	// existing subscription, Work fails with ErrInvalid.
	Order Order
	// After MaxAttempts failed attempts, an entry is appended to the log DeadLetters, and counts as done. That log is
	// created if it is missing. Set both or neither. Without them, an entry is tried until it is done or skipped.
	MaxAttempts int
	DeadLetters string
	// Start is where a new subscription begins: "earliest" or "", "tail", an LSN of its log in decimal, or a position of
	// a read of its prefix.
	Start string

	// Lease is how long the entries of a worker that has died wait for another: from a second to 12 hours; 0 means 30
	// seconds. A handler may take longer, because Work extends the lease.
	Lease time.Duration
	// UntilIdle ends Work once nothing can be delivered, and its own entries are answered. Entries that wait for a retry,
	// or that other workers have, may be left.
	UntilIdle bool
	// Logger gets the warnings: a panic, a long outage, and why the subscription waits. nil: the client's.
	Logger *slog.Logger
}

// Job is an entry for a handler, which may keep and change it. A large value has no Data: see Entry.LargeValue.
type Job struct {
	Entry
	Log     string // the log's name
	LogID   LogID
	Attempt int // from 1
}

// RetryAfter returns an error with which a handler asks for the next attempt after d, which is at most 30 days. It has
// the text of err, and may be wrapped.
func RetryAfter(d time.Duration, err error) error { return &worker.RetryError{Delay: d, Err: err} }

// Work calls handle for the subscription's entries, and creates the subscription if it does not exist. An entry is done
// if handle returns nil. After an error or a panic it comes again, with a delay that doubles from a second to a minute.
// It may also come again if the worker dies before its answer is durable, so a handler should be idempotent.
//
// When ctx ends, Work lets the running handlers finish, gives the other entries back, waits until its answers are
// durable, and returns nil. The handlers' context has the values of ctx, but ends only if their lease is lost. A handler
// that gives up with the error or the cause of ctx costs its entry no attempt. Work also returns nil once the
// subscription's log is closed and all its entries are done. It waits out outages of any length.
//
// Further errors: ErrNotFound if the subscription is deleted meanwhile; *TrimmedError and *BeyondTailError (Start);
// *LimitError; ErrUncertain if the last answers were not confirmed within ten seconds, so that their entries may come again.
func (s *Subscription) Work(ctx context.Context, o WorkOptions, handle func(context.Context, Job) error) error {
	c := s.client
	if err := c.check(); err != nil {
		return err
	}
	if err := o.check(); err != nil {
		return err
	}
	if handle == nil {
		return fmt.Errorf("%w: Work needs a handler", ErrInvalid)
	}
	config, err := subscriptionConfig(o.Order, o.MaxAttempts, o.DeadLetters)
	if err != nil {
		return err
	}
	return worker.Run(ctx, worker.Config{
		Service: workerCalls{c}, Ref: s.ref, Definition: config, Start: o.Start,
		Concurrency: cmp.Or(o.Concurrency, 1), Lease: cmp.Or(o.Lease, api.DefaultLease), UntilIdle: o.UntilIdle,
		Logger: cmp.Or(o.Logger, c.logger, slog.New(slog.DiscardHandler)),
		Handle: func(ctx context.Context, d *api.Delivery, m api.Match) error {
			own := c.ownEntry(m.Entry)
			entry := Entry{LSN: m.LSN, Time: timeOf(m.Time), Headers: own.Headers, Data: own.Data}
			return handle(ctx, Job{Entry: entry, Log: d.Log, LogID: d.LogID, Attempt: int(d.Attempt)})
		},
	})
}

func (o WorkOptions) check() error {
	if o.Concurrency < 0 {
		return fmt.Errorf("%w: Concurrency is %d; want at least 1", ErrInvalid, o.Concurrency)
	}
	if o.Lease != 0 && (o.Lease < api.LeaseMin || o.Lease > api.LeaseMax) {
		return fmt.Errorf("%w: Lease is %v; want %v to %v", ErrInvalid, o.Lease, api.LeaseMin, api.LeaseMax)
	}
	return nil
}

// workerCalls makes the calls of a worker, and ends them when the client is closed.
type workerCalls struct{ client *Client }

func (w workerCalls) Pull(ctx context.Context, r api.PullRequest) (api.Pulled, error) {
	return whileOpen(ctx, w.client, func(ctx context.Context) (api.Pulled, error) { return w.client.service.Pull(ctx, r) })
}

func (w workerCalls) Answer(ctx context.Context, ref api.SubscriptionRef, answers []api.Answer) ([]int, error) {
	return whileOpen(ctx, w.client, func(ctx context.Context) ([]int, error) { return w.client.service.Answer(ctx, ref, answers) })
}
