package wpd

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/internal/limits/inflight"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// Client is a client of a log service. It is safe for concurrent use.
type Client struct {
	service   logservice.Service
	budget    *inflight.Budget // by all writers; its holders are logs
	submitted atomic.Int64     // the bytes of budget whose batches were passed to the service at least once

	node     logservice.Embedded // the service, if it is a node of this process; otherwise nil
	dialled  bool                // the service is in another process
	logger   *slog.Logger        // for the warnings of readers; nil: none
	reads    context.Context     // ends when the client is closed
	endReads context.CancelFunc

	tracer atomic.Pointer[tracing.Tracer] // for new writers; nil: they do not trace

	mu      sync.Mutex
	closed  bool
	writers map[*Writer]struct{} // those that are not closed yet
	watched watchedWriters

	atomicIDs   atomicIDs
	atomicOrder sync.Mutex // gives atomic appends the same order at all writers, or two could wait for each other

	closeOnce    sync.Once
	closeErr     error
	closeService func() error // runs once
}

// NewClient returns a client of a service. Close calls the closers in reverse order. Most programs
// get a client from Dial or from package node instead.
func NewClient(s logservice.Service, closers ...func() error) *Client {
	c := &Client{
		service: s, node: s.Embedded(), budget: inflight.NewBudget(clientBytes, clientBytes/inflight.ReserveShare), writers: map[*Writer]struct{}{},
		closeService: sync.OnceValue(func() error { return closeAll(closers) }),
	}
	_, c.dialled = s.(*client.Service)
	c.reads, c.endReads = context.WithCancel(context.Background())
	if c.node != nil {
		c.logger = c.node.ClientLogger()
	}
	return c
}

// Service returns the service that the client calls. It is for wpd's own commands and front ends, and may change
// with any release.
func (c *Client) Service() logservice.Service { return c.service }

// Create creates an empty log and returns its handle. Errors: ErrExists, ErrInvalid (name or
// configuration), ErrClosed.
func (c *Client) Create(ctx context.Context, name string, config LogConfig) (*Log, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	info, err := c.service.Create(ctx, name, config)
	if err != nil {
		return nil, err
	}
	c.budget.SetIndependent(uint64(info.ID), config.Durability == DurabilityJournal)
	return newLog(c, info.Name, info.ID), nil
}

// Log returns the handle of a log. It is bound to the log, not to its name. It makes no request to
// the object store. Errors: ErrNotFound, ErrClosed.
func (c *Client) Log(ctx context.Context, name string) (*Log, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	found, err := c.service.Lookup(ctx, name)
	if err != nil {
		return nil, err
	}
	if found.Journal {
		c.budget.SetIndependent(uint64(found.ID), true)
	}
	return newLog(c, name, found.ID), nil
}

// Logs lists the logs whose names start with prefix, ordered by name, with all that was acknowledged
// before the call. It ends after an error, such as ErrUnavailable while the object store does not
// answer. If a writer node or the leader does not answer, the logs concerned have TailUnconfirmed,
// and ErrUnavailable follows the last log. A log that is created or deleted during the listing may or
// may not appear.
func (c *Client) Logs(ctx context.Context, prefix string) iter.Seq2[LogInfo, error] {
	return func(yield func(LogInfo, error) bool) {
		var unconfirmed error
		list := func(after string) ([]LogInfo, error) {
			if unconfirmed != nil { // the listing fails anyway, so its end needs no further wait for a confirmation
				next, err := c.service.List(ctx, logservice.Listing{Prefix: prefix, After: after, Limit: 1, AllowStale: true})
				if err != nil || len(next) == 0 {
					return nil, err
				}
			}
			return c.service.List(ctx, logservice.Listing{Prefix: prefix, After: after})
		}
		for info, err := range c.listLogs(list) {
			if !yield(info, err) || err != nil {
				return
			}
			if unconfirmed == nil {
				unconfirmed = logservice.CheckConfirmed(info)
			}
		}
		if unconfirmed != nil {
			yield(LogInfo{}, unconfirmed)
		}
	}
}

// KnownLogs is Logs with what the node knows, as AllowStale is for a read. It may lack new logs and entries.
func (c *Client) KnownLogs(ctx context.Context, prefix string) iter.Seq2[LogInfo, error] {
	return c.listLogs(func(after string) ([]LogInfo, error) {
		return c.service.List(ctx, logservice.Listing{Prefix: prefix, After: after, AllowStale: true})
	})
}

func (c *Client) listLogs(list func(after string) ([]LogInfo, error)) iter.Seq2[LogInfo, error] {
	return pages(func(after string) ([]LogInfo, error) {
		if err := c.check(); err != nil {
			return nil, err
		}
		return list(after)
	}, func(info LogInfo) string { return info.Name })
}

// Delete removes the log that currently has the name, with all its entries. Its handles return ErrDeleted from
// then on. While the trash keeps it, RestoreTrash brings it back. Errors: ErrNotFound, *HeldError, ErrClosed;
// ErrUncertain, after which the log may be gone while a node that does not know it yet acknowledges appends.
func (c *Client) Delete(ctx context.Context, name string) error {
	log, err := c.Log(ctx, name)
	if err != nil {
		return err
	}
	return c.service.Delete(ctx, logservice.Delete{Log: log.id})
}

// Erase deletes an encrypted log, as Delete does, and also destroys its key. What is left of the
// log in the bucket and in backups can then never be read. A restore or a fork stores entries under
// another key, which Erase does not destroy. The node logs a warning with such keys, and
// PreviewChange of package rpc/client returns them beforehand. Further errors: ErrInvalid (the log
// is not encrypted, or a fork needs its key); ErrKey; ErrUncertain, whose message says how to
// finish.
func (c *Client) Erase(ctx context.Context, name string) error {
	log, err := c.Log(ctx, name)
	if err != nil {
		return err
	}
	return c.service.Erase(ctx, logservice.Delete{Log: log.id})
}

// Close closes all open writers, as Writer.Close does, and then the client's connections. It returns
// their errors. Readers end with ErrClosed. An embedded node runs until its own Close. It is safe to
// call more than once.
func (c *Client) Close() error {
	c.closeOnce.Do(func() { c.closeErr = c.close((*Writer).Close) })
	return c.closeErr
}

func (c *Client) check() error {
	if err := c.refusal(); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return ErrClosed
	}
	return nil
}

// register makes Close wait for w; it fails once the client is closed.
func (c *Client) register(w *Writer) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return ErrClosed
	}
	c.writers[w] = struct{}{}
	return nil
}

func (c *Client) unregister(w *Writer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.writers, w)
}

const (
	// createOrOpenTries bounds how often CreateOrOpen loses to a creation that is followed by a deletion. A name
	// that belongs to a topic of several logs looks the same for ever.
	createOrOpenTries = 8
	// deletionCheckWait bounds the check for a recent deletion, so that a log can be opened without a leader.
	deletionCheckWait = time.Second
)

// CreateOrOpen returns the handle of a log, and creates the log with config if there is none. If several
// callers race, one creates the log and all get the same log. Opening an existing log does not need the
// create permission.
//
// An existing log keeps its configuration, even if config differs: Log.Info shows it, and Log.Configure changes
// it. Only encryption cannot be added later, so the call fails with ErrInvalid if config.Encrypt is set and the
// existing log is not encrypted. Errors: those of Create, with ErrExists if the name belongs to a topic of
// several logs. The call may be repeated after any error.
func (c *Client) CreateOrOpen(ctx context.Context, name string, config LogConfig) (*Log, error) {
	for try := 1; ; try++ {
		log, missing := c.openExisting(ctx, name, config)
		if !errors.Is(missing, ErrNotFound) {
			return log, missing
		}
		log, err := c.Create(ctx, name, config)
		mayExist := errors.Is(err, ErrExists) || errors.Is(err, ErrUncertain)
		if !mayExist || ctx.Err() != nil {
			return log, err
		}
		if try == createOrOpenTries {
			return nil, fmt.Errorf("%w, and it cannot be opened: %v", err, missing)
		}
	}
}

// openExisting is Client.Log for CreateOrOpen. A node that lags may still find a deleted log by its name,
// so it makes a second call that the leader confirms.
func (c *Client) openExisting(ctx context.Context, name string, config LogConfig) (*Log, error) {
	log, err := c.Log(ctx, name)
	if err != nil {
		return nil, err
	}
	if config.Encrypt {
		info, err := log.KnownInfo(ctx)
		if err != nil {
			return nil, err
		}
		if !info.Config.Encrypt {
			return nil, fmt.Errorf("%w: log %q exists and is not encrypted; only a new log can be, so choose another name", ErrInvalid, name)
		}
		return log, nil
	}
	// Unlike Info, this does not read all the log's indexes. Any other error says nothing about the log.
	ctx, cancel := context.WithTimeout(ctx, deletionCheckWait)
	defer cancel()
	if _, _, err := c.service.Tail(ctx, log.id, api.Level{Linearizable: true}); errors.Is(err, ErrDeleted) {
		return nil, err
	}
	return log, nil
}

// Shutdown is like Close, but with a time limit: when ctx ends, it abandons unanswered appends, and
// the error matches both ErrUncertain and ctx.Err().
//
// It reports only on appends that were in flight when it was called. The error of an earlier
// AppendAsync is reported by its Pending and by Writer.Close.
func (c *Client) Shutdown(ctx context.Context) error {
	return c.close(func(w *Writer) error { return w.shutdown(ctx) })
}

// close closes the open writers concurrently, and then the service.
func (c *Client) close(closeWriter func(*Writer) error) error {
	c.mu.Lock()
	c.closed = true
	var writers []*Writer
	for w := range c.writers {
		writers = append(writers, w)
	}
	c.mu.Unlock()

	errs := make([]error, len(writers))
	var wg sync.WaitGroup
	for i, w := range writers {
		wg.Go(func() { errs[i] = closeWriter(w) })
	}
	wg.Wait()
	c.endReads()
	c.watched.wg.Wait()
	return errors.Join(append(errs, c.closeService())...)
}

// closeAll calls closers, the last one first.
func closeAll(closers []func() error) error {
	var errs []error
	for _, closer := range slices.Backward(closers) {
		errs = append(errs, closer())
	}
	return errors.Join(errs...)
}

// shutdown closes the writer, and returns the first failure of the batches that were under way.
func (w *Writer) shutdown(ctx context.Context) error {
	w.mu.Lock()
	closing := errors.Is(w.err, ErrClosed) // Close was called already, or the service is closed
	w.stopLocked(ErrClosed)
	w.batcher.closeBatch()
	underWay := slices.DeleteFunc(slices.Concat(w.pipeline.flight, w.batcher.queue), func(b *batch) bool { return b.settled })
	w.mu.Unlock()

	// Close also gives the producer back, which is not worth waiting for beyond ctx.
	closed := w.ended
	if !closing {
		closed = make(chan struct{})
		go func() {
			defer close(closed)
			_ = w.Close() // it keeps its error for the writer's owner
		}()
	}
	select {
	case <-closed:
	case <-ctx.Done():
		w.cancel()
		<-w.ended
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for _, b := range underWay {
		// A refusal of a blocking append has reached its caller.
		if b.err != nil && !errors.Is(b.err, ErrStored) && (b.async || errors.Is(b.err, ErrUncertain)) {
			err := fmt.Errorf("close a writer of log %q: %w", w.handle.name, b.err)
			if ctx.Err() != nil {
				return fmt.Errorf("%w: %w", err, ctx.Err())
			}
			return err
		}
	}
	return nil
}

// pages yields the items of a listing that is paged by a key, such as the name. It ends after an error.
func pages[T, K any](page func(after K) ([]T, error), key func(T) K) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var after K
		for {
			items, err := page(after)
			if err != nil {
				yield(*new(T), err)
			}
			if err != nil || len(items) == 0 {
				return
			}
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
			after = key(items[len(items)-1])
		}
	}
}
