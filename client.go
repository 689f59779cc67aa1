package wpd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/inflight"
	"github.com/wpd-io/wpd/internal/security/certs"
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
	logger   *slog.Logger        // for the warnings of readers and workers; nil: none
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
	return c.handleOf(name, found), nil
}

func (c *Client) handleOf(name string, found logservice.Found) *Log {
	if found.Journal {
		c.budget.SetIndependent(uint64(found.ID), true)
	}
	return newLog(c, name, found.ID)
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

// CreateOrOpen returns the handle of a log, and creates the log with config if there is none. If several
// callers race, one creates the log and all get the same log. Opening an existing log does not need the
// create permission.
//
// An existing log keeps its configuration, even if config differs: Log.Info shows it, and Log.Configure changes
// it. Only encryption cannot be added later, so the call fails with ErrInvalid if config.Encrypt is set and the
// existing log is not encrypted. Errors: those of Create, with ErrExists if the name belongs to a topic of
// several logs. The call may be repeated after any error.
func (c *Client) CreateOrOpen(ctx context.Context, name string, config LogConfig) (*Log, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	found, err := logservice.CreateOrOpen(ctx, c.service, name, config, func() (LogInfo, error) {
		return c.service.Create(ctx, name, config)
	})
	if err != nil {
		return nil, err
	}
	return c.handleOf(name, found), nil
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

// An Option changes how Dial connects.
type Option func(*dialOptions)

type dialOptions struct {
	config client.Config
	secure bool
	tls    *tls.Config
	files  certs.Files
}

// WithDialer connects with dial instead of TCP. addr is one of the addresses passed to Dial.
func WithDialer(dial func(ctx context.Context, addr string) (net.Conn, error)) Option {
	return func(o *dialOptions) { o.config.Dialer = dial }
}

// WithLogger logs broken connections. At level debug it also logs every batch, with the request id
// that the node's own log uses for it. It also gets the warnings of reads that have
// no OnWarning. By default those go to slog.Default, and nothing else is logged.
func WithLogger(l *slog.Logger) Option { return func(o *dialOptions) { o.config.Logger = l } }

// WithZone names the zone that the program runs in, as the zone setting does for a node. The client
// then reads at a node of that zone, which saves the charge for traffic between zones. While no
// node there is ready, it uses another zone. The client and its open Readers switch back
// automatically. Appends still go to each log's writer, whose preferred zone is [LogConfig].Zone.
func WithZone(zone string) Option { return func(o *dialOptions) { o.config.Zone = zone } }

// WithTLS connects with TLS. With a nil config, the nodes' certificates are verified against the
// system's root CAs.
func WithTLS(config *tls.Config) Option {
	return func(o *dialOptions) { o.secure, o.tls = true, config }
}

// WithTLSCA connects with TLS, and verifies the nodes' certificates against the CA certificates in
// a PEM file. The file is read again when it changes.
func WithTLSCA(file string) Option {
	return func(o *dialOptions) { o.secure, o.files.CA = true, file }
}

// WithClientCertificate connects with TLS, and identifies the client by a
// certificate and its key in PEM files. They are read again when they change.
func WithClientCertificate(certFile, keyFile string) Option {
	return func(o *dialOptions) { o.secure, o.files.Cert, o.files.Key = true, certFile, keyFile }
}

// WithToken sends a token's secret with every call. Without TLS, Dial refuses any non-loopback
// address with ErrInvalid.
func WithToken(secret string) Option { return func(o *dialOptions) { o.config.Token = secret } }

// WithTokenFile is like WithToken, but uses the first token in a file, in which # begins a comment.
// The file is read again when it changes. If it has a new token by the time the old one expires or
// is revoked, Readers and Writers keep working.
func WithTokenFile(file string) Option { return func(o *dialOptions) { o.config.TokenFile = file } }

// WithTokenFunc is like WithTokenFile, but calls token for each attempt of a call. That must be safe for concurrent use, and
// return at once: keep the current token, and get the next one in the background.
func WithTokenFunc(token func() string) Option {
	return func(o *dialOptions) { o.config.TokenFunc = token }
}

// Dial connects to a log service. addrs lists its nodes as host:port, separated by commas; the
// first that answers is used. ctx bounds only the dialling. Errors: ErrInvalid (an address, the
// zone, or a node that is too old), ErrUnavailable (no node answers; it gives the reason for each address),
// ErrNotAllowed (TLS fails, or the token is not accepted; it names the cause).
//
// The client reconnects after a broken connection or a restart of the service. A call that
// certainly had no effect is retried for a while, and then fails with ErrUnavailable. A call that
// changes something and was already sent fails with ErrUncertain. Writers and Readers resume
// automatically. If a different cluster ever answers at an address, every call fails with a
// *WrongClusterError, because the same log ids refer to other logs there.
func Dial(ctx context.Context, addrs string, opts ...Option) (*Client, error) {
	o := makeOptions(opts)
	for addr := range strings.SplitSeq(addrs, ",") {
		if addr = strings.TrimSpace(addr); addr != "" {
			o.config.Addrs = append(o.config.Addrs, addr)
		}
	}
	if o.secure {
		source, err := certs.Load(o.files, certs.Client, o.config.Logger)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
		}
		o.config.TLS = func() *tls.Config { return source.ClientConfig(o.tls) }
	}
	o.config.CallerLimitsBytes = true
	s, err := client.Dial(ctx, o.config)
	if err != nil {
		return nil, err
	}
	c := NewClient(s, s.Close)
	c.logger = cmp.Or(o.config.Logger, slog.Default())
	return c, nil
}

// A connection gives a reader its own bytes, and ends all calls when it is closed. For a service in
// the same process, the client does both. Such a service returns the very bytes that it has yet to
// upload, and those of its cache, from which it also compacts and cleans. See also Reader.ownBatch.

// refusal returns an error once the client's own node serves no more calls. No other node can take its place, so
// nothing may be retried then.
func (c *Client) refusal() error {
	if c.node == nil {
		return nil
	}
	return c.node.Refusal()
}

// explain names the cause of an error, if that is that the client's own node is superseded.
func (c *Client) explain(err error) error {
	if c.node == nil {
		return err
	}
	return c.node.Explain(err)
}

// ownEntry returns a filter's match that shares no memory with the service.
func (c *Client) ownEntry(e fragment.Entry) fragment.Entry {
	if c.dialled {
		return e
	}
	return cloneEntry(e)
}

// whileOpen makes a call that may wait for entries, and ends it with ErrClosed when the client is closed.
func whileOpen[T any](ctx context.Context, c *Client, call func(context.Context) (T, error)) (result T, err error) {
	if c.dialled {
		return call(ctx)
	}
	if c.reads.Err() != nil {
		return result, c.explain(ErrClosed)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.reads, cancel)()
	result, err = call(ctx)
	if err != nil && c.reads.Err() != nil {
		err = ErrClosed
	}
	return result, c.explain(err)
}

// awaitTail asks for the tail at a level that may wait.
func (l *Log) awaitTail(ctx context.Context, level api.Level) (LSN, error) {
	return whileOpen(ctx, l.client, func(ctx context.Context) (LSN, error) {
		tail, _, err := l.client.service.Tail(ctx, l.id, level)
		return tail, err
	})
}
