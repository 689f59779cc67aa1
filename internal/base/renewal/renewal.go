// Package renewal keeps short-lived credentials current, by one rule for all clouds. It imports no SDK.
//
// The SDKs' own caches make requests wait for a renewal, put no deadline on it, or keep credentials that a service
// has refused.
package renewal

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	// Timeout is the deadline of a fetch. It is below a bucket's default request timeout, so that the request that
	// waits learns the cause. After each timeout in a row, the next fetch gets that much more, up to TimeoutMax.
	Timeout    = 10 * time.Second
	TimeoutMax = 3 * Timeout
	// quietFor is the time without a fetch after which the pauses begin anew.
	quietFor = time.Minute
)

// pauses bounds the rate of fetches, whatever their reason. A pause counts from the start of the previous fetch.
var pauses = retry.Backoff{Min: 100 * time.Millisecond, Max: 10 * time.Second}

// Fetch asks a token service for credentials, and must return when ctx ends. expires is zero if they do not expire.
// refused says that a service has refused the previous ones, so those of an SDK's cache will not do.
type Fetch[T any] func(ctx context.Context, refused bool) (credentials T, expires time.Time, err error)

// Source holds the credentials of one client. Requests start the fetches, so an idle Source runs no goroutine.
type Source[T comparable] struct {
	cloud  string
	fetch  Fetch[T]
	logger *slog.Logger

	mu      sync.Mutex
	current T
	fetched bool      // current is set
	renewAt time.Time // zero: never
	expires time.Time // zero: requests never wait for newer credentials
	failure error     // of the last fetch

	closed    bool
	running   chan struct{} // closed when the fetch ends; nil if none runs
	cancel    func()        // of the running fetch
	startedAt time.Time     // of the last fetch
	notBefore time.Time     // of the next
	recent    int           // fetches since the last quiet time
	timeouts  int           // in a row
}

// New returns a Source that has fetched nothing yet. cloud names the credentials in messages. logger may be nil.
func New[T comparable](cloud string, fetch Fetch[T], logger *slog.Logger) *Source[T] {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	return &Source[T]{cloud: cloud, fetch: fetch, logger: logger}
}

// Get returns the credentials for a request. After half of their lifetime it renews them in the background. It waits
// only if there are none, or if they have expired.
//
// While renewals fail, it returns expired credentials too, and the service decides. AWS extends those of an instance
// during an outage, and this machine's clock may be wrong.
func (s *Source[T]) Get(ctx context.Context) (T, error) {
	for {
		s.mu.Lock()
		if !s.fetched || passed(s.renewAt) {
			s.start(false)
		}
		usable := s.fetched && (!passed(s.expires) || s.failure != nil)
		current, running, notBefore := s.current, s.running, s.notBefore
		closed := s.closed
		s.mu.Unlock()

		if usable {
			return current, nil
		}
		if closed {
			return current, errClosed
		}
		if running == nil {
			if retry.Sleep(ctx, time.Until(notBefore)) != nil {
				return current, s.interrupted(ctx)
			}
			continue
		}
		select {
		case <-running:
		case <-ctx.Done():
			return current, s.interrupted(ctx)
		}
		if current, fetched, failure := s.state(); !fetched {
			return current, failure
		}
	}
}

// Replace is for a request whose credentials a service has refused. It returns newer ones, or the same if there are no
// others yet. The error says why the last renewal has failed.
//
// Other requests go on with the refused credentials meanwhile, because a policy may deny only some requests.
func (s *Source[T]) Replace(ctx context.Context, refused T) (T, error) {
	var running chan struct{}
	s.mu.Lock()
	if s.current == refused {
		s.start(true)
		running = s.running
	}
	s.mu.Unlock()

	if running != nil {
		select {
		case <-running:
		case <-ctx.Done():
			return refused, s.interrupted(ctx)
		}
	}
	current, _, failure := s.state()
	if current != refused {
		return current, nil
	}
	return refused, failure
}

var errClosed = errors.New("the client is closed")

// Close cancels a running fetch and waits for it. No fetch begins afterwards. It may be called again.
func (s *Source[T]) Close() {
	s.mu.Lock()
	s.closed = true
	running, cancel := s.running, s.cancel
	s.mu.Unlock()
	if running != nil {
		cancel()
		<-running
	}
}

func (s *Source[T]) state() (current T, fetched bool, failure error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current, s.fetched, s.failure
}

func passed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

// start begins a fetch, unless one is running or the pause has not ended. The caller must hold s.mu.
func (s *Source[T]) start(refused bool) {
	now := time.Now()
	if s.closed || s.running != nil || now.Before(s.notBefore) {
		return
	}
	if now.Sub(s.startedAt) >= quietFor {
		s.recent = 0
	}
	if s.recent > 0 {
		s.notBefore = now.Add(pauses.Delay(s.recent - 1))
	}
	s.recent++
	s.startedAt = now
	s.running = make(chan struct{})
	timeout := min(Timeout*time.Duration(1+s.timeouts), TimeoutMax)
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	s.cancel = cancel
	go func() {
		defer cancel()
		s.run(ctx, refused, timeout)
	}()
}

// run makes one fetch. It has its own context, because many requests share the result.
func (s *Source[T]) run(ctx context.Context, refused bool, timeout time.Duration) {
	credentials, expires, err := s.fetch(ctx, refused)

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		s.timeouts = 0
		s.keep(credentials, expires)
	case s.closed:
		s.failure = errClosed
	case ctx.Err() != nil:
		// The SDK's error wraps that of the context, which callers would take for the end of their own.
		s.timeouts++
		s.fail(fmt.Sprintf("no answer from the token service within %v: %v", timeout, err), errSilent)
	default:
		s.timeouts = 0
		s.fail(err.Error(), err)
	}
	close(s.running)
	s.running = nil
}

// errSilent makes a token service that does not answer count as a failure of the network.
var errSilent = &net.OpError{Op: "read", Net: "tcp", Err: os.ErrDeadlineExceeded}

func (s *Source[T]) keep(credentials T, expires time.Time) {
	if s.fetched && s.failure != nil {
		s.logger.Info("renewed the credentials after failures", "cloud", s.cloud)
	}
	s.current = credentials
	s.fetched = true
	s.failure = nil
	s.expires = expires.Round(0) // the monotonic clock stands still while the machine is suspended
	s.renewAt = s.expires
	switch lifetime := time.Until(s.expires); {
	case expires.IsZero():
	case lifetime > 0:
		s.renewAt = s.expires.Add(-lifetime / 2)
	default: // the token service has no better ones, so waiting for it does not help
		s.expires = time.Time{}
	}
}

func (s *Source[T]) fail(reason string, cause error) {
	failure := &Error{cloud: s.cloud, reason: reason, cause: cause}
	if s.fetched && s.failure == nil {
		s.logger.Warn("cannot renew the credentials; the previous ones stay in use", "err", failure)
	}
	s.failure = failure
}

// interrupted returns the error for a request whose context has ended while it waited.
func (s *Source[T]) interrupted(ctx context.Context) error {
	cause := context.Cause(ctx)
	reason := fmt.Sprintf("waiting for the token service: %v", cause)
	if _, _, failure := s.state(); failure != nil {
		reason += fmt.Sprintf("; last error: %v", failure)
	}
	return &Error{cloud: s.cloud, reason: reason, cause: cause}
}

// Error says that there are no new credentials. An HTTP response in its chain is that of the token service.
type Error struct {
	cloud  string
	reason string
	cause  error
}

// Error implements error. The text is one line, though Azure's SDK writes many.
func (e *Error) Error() string {
	return fmt.Sprintf("cannot get credentials for %s: %s", e.cloud, strings.Join(strings.Fields(e.reason), " "))
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.cause }
