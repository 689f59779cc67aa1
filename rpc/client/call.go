package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// kind says whether a call is safe to repeat.
type kind int

const (
	idempotent    kind = iota // repeating it does no harm
	nonIdempotent             // if it fails after it was sent, its outcome is unknown
	deduplicated              // likewise, but its caller sends it again, and it takes effect once
	// overwriting is repeated after a broken connection, but waits for a silent node. That node may
	// wake up and carry the first attempt out, which would undo the caller's later changes.
	overwriting
	// listing is idempotent, but is not repeated after a node has waited in vain for the leader.
	listing
	// polling is idempotent, and may wait for long at a healthy node, as a read does.
	polling
)

// leaderWait is about the least time that a node waits for the leader before it fails a listing. It outlasts an election.
const leaderWait = 4 * time.Second

func (k kind) safeToRepeat() bool { return k == idempotent || k == listing || k == polling }

// repeatedIfBroken reports whether a call is sent again although it may have had its effect.
func (k kind) repeatedIfBroken() bool { return k.safeToRepeat() || k == overwriting }

// leavesSilentNode reports whether a call may go to another node while the first could still carry it out.
func (k kind) leavesSilentNode() bool { return k.safeToRepeat() || k == deduplicated }

// request makes a call on a connection.
type request func(ctx context.Context, c *conn, opts ...grpc.CallOption) error

// call makes a call, and retries it for a while as long as it certainly had no effect.
func (p *pool) call(ctx context.Context, k kind, f request) error {
	if k == listing {
		return p.list(ctx, f)
	}
	return p.attempt(ctx, anyNode, callTries, func(n *node) error { return n.call(ctx, k, f) })
}

// list is call for a listing.
func (p *pool) list(ctx context.Context, f request) error {
	var final error
	err := p.attempt(ctx, anyNode, callTries, func(n *node) error {
		waited := false
		err := n.call(ctx, listing, func(ctx context.Context, c *conn, opts ...grpc.CallOption) error {
			began := time.Now()
			err := f(ctx, c, opts...)
			waited = reasonOf(err) == logv1.ErrorReason_ERROR_REASON_UNAVAILABLE && time.Since(began) >= leaderWait
			return err
		})
		if !waited {
			return err
		}
		final = err
		return nil
	})
	return cmp.Or(final, err)
}

// ask makes a unary call. The response is zero if there is an error.
func ask[C, Q, A any](ctx context.Context, p *pool, k kind, q Q, of func(*conn) C, f func(C, context.Context, Q, ...grpc.CallOption) (A, error)) (A, error) {
	var a, none A
	err := p.call(ctx, k, func(ctx context.Context, c *conn, opts ...grpc.CallOption) (err error) {
		a, err = f(of(c), ctx, q, opts...)
		return err
	})
	if err != nil {
		return none, err
	}
	return a, nil
}

// askLog asks the log service.
func askLog[Q, A any](ctx context.Context, p *pool, k kind, q Q, f func(logv1.LogServiceClient, context.Context, Q, ...grpc.CallOption) (A, error)) (A, error) {
	return ask(ctx, p, k, q, func(c *conn) logv1.LogServiceClient { return c.log }, f)
}

// once makes one attempt at the home node. sent means that the call may have reached a node.
func (p *pool) once(ctx context.Context, k kind, f request) (sent bool, err error) {
	n, _, err := p.reach(ctx)
	if err != nil {
		return false, err
	}
	return n.once(ctx, k, f)
}

// call makes a call. If the node is unreachable, the error says why.
func (n *node) call(ctx context.Context, k kind, f request) error {
	return n.callWriter(ctx, anyNode, k, f)
}

// callWriter is call for what only the writer of log serves.
func (n *node) callWriter(ctx context.Context, log fragment.LogID, k kind, f request) error {
	sent, err := n.once(ctx, k, n.silence.watched(log, k, f))
	if !sent && errors.Is(err, api.ErrUnavailable) {
		return n.unreached(ctx, err)
	}
	return err
}

// once makes a call. sent says that it may have reached the node.
func (n *node) once(ctx context.Context, k kind, f request) (sent bool, err error) {
	c, err := n.acquire()
	if err != nil {
		return false, err
	}
	defer c.release()
	p := n.pool
	var to peer.Peer // of the connection that the call was given to
	used := n.credentials(c)
	err = f(p.outgoing(ctx, newRequest(), used.token), c, grpc.Peer(&to))
	sent = to.Addr != nil
	n.noteOutcome(ctx, sent, err)
	err = p.foreign(n, p.callError(ctx, err, sent && !k.repeatedIfBroken()))
	if sent && ctx.Err() == nil {
		n.noteResponse(err)
	}
	return sent, used.renew(err)
}

// noteOutcome marks the node as lost if a call's outcome shows that it is stopping or unreachable.
func (n *node) noteOutcome(ctx context.Context, sent bool, err error) {
	switch {
	case err == nil, n.pool.isClosed():
	case reasonOf(err) == logv1.ErrorReason_ERROR_REASON_CLOSING,
		!sent && ctx.Err() == nil && status.Code(err) == codes.Unavailable:
		n.pool.lost(n)
	}
}

// callError converts the error of a failed call for its caller. open means that the call may have taken effect. ctx is
// the caller's.
func (p *pool) callError(ctx context.Context, err error, open bool) error {
	if _, ok := errors.AsType[*protocolError](err); err == nil || ok {
		return err
	}
	s := status.Convert(err)
	switch {
	case len(s.Details()) > 0 || s.Code() != codes.Canceled && s.Code() != codes.DeadlineExceeded:
	case ctx.Err() != nil:
		err = ctx.Err()
	case s.Code() == codes.Canceled:
		// The caller did not cancel it: the node gave up, or this client is being closed.
		err = status.Error(codes.Unavailable, s.Message())
	}
	if p.isClosed() && ctx.Err() == nil && len(s.Details()) == 0 {
		if open {
			return fmt.Errorf("%w: the client was closed meanwhile", api.ErrUncertain)
		}
		return api.ErrClosed
	}
	return rpc.FromStatus(err, open)
}

// reasonOf returns what the node itself gave as the reason of a failed call.
func reasonOf(err error) logv1.ErrorReason { return detailsOf(err).GetReason() }

// detailsOf returns what the node itself said about a failed call, or nil.
func detailsOf(err error) *logv1.Error {
	for _, d := range status.Convert(err).Details() {
		if e, ok := d.(*logv1.Error); ok {
			return e
		}
	}
	return nil
}

const (
	// retryPauseMin is the pause before the first retry. It doubles with each retry, up to retryPauseMax. Jitter
	// shortens each pause by up to half.
	retryPauseMin = 50 * time.Millisecond
	retryPauseMax = 2 * time.Second
)

// pauses is an exponential backoff. The zero value is ready to use.
type pauses struct{ last, most time.Duration } // most 0: retryPauseMax

// wait sleeps for the next pause, or longer if err is a *api.BusyError that asks for it. It returns false if ctx ends
// first.
func (p *pauses) wait(ctx context.Context, err error) bool {
	p.last = min(max(retryPauseMin, 2*p.last), cmp.Or(p.most, retryPauseMax))
	d := retry.Jitter(p.last, rand.Float64())
	if busy, ok := errors.AsType[*api.BusyError](err); ok {
		d = min(max(d, busy.RetryAfter), retryPauseMax)
	}
	return retry.Sleep(ctx, d) == nil
}
