package auth

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/readquota"
	"github.com/wpd-io/wpd/wal/api"
)

// waitersMax bounds the calls of one token that wait for its quota. Each keeps up to a
// flow-control window in the server's receive buffer, which all tokens share.
const waitersMax = 16

// byteQuota limits the appended bytes of one token at this node. It allows a burst of one second.
type byteQuota struct {
	perSecond uint64
	limiter   *rate.Limiter
	waiters   atomic.Int32
}

func newByteQuota(perSecond uint64) *byteQuota {
	if perSecond == 0 {
		return nil
	}
	return &byteQuota{perSecond: perSecond, limiter: rate.NewLimiter(rate.Limit(perSecond), int(min(perSecond, math.MaxInt32)))}
}

// HasQuota reports whether Charge may hold the caller back.
func (c *Call) HasQuota() bool { return c.quota() != nil }

func (c *Call) quota() *byteQuota {
	if c == nil {
		return nil
	}
	return c.who.access.Load().quota
}

// Charge takes bytes from the caller's quota, and waits until the quota has them. The caller must keep the permission
// Append on logs while it waits. Errors: an *api.BusyError with the time to wait, if that would pass ctx's deadline or
// too many calls wait; the cause of ctx; those of Valid.
func (c *Call) Charge(ctx context.Context, bytes int, logs ...fragment.LogID) error {
	q := c.quota()
	if q == nil || q.limiter.AllowN(time.Now(), bytes) {
		return nil
	}
	l, waiters := q.limiter, &q.waiters
	defer waiters.Add(-1)
	wait := time.Duration((float64(bytes) - l.Tokens()) / float64(l.Limit()) * float64(time.Second))
	if deadline, ok := ctx.Deadline(); waiters.Add(1) > waitersMax || ok && time.Until(deadline) < wait {
		return &api.BusyError{What: fmt.Sprintf("%s is over its quota of %.0f appended bytes per second", c.who, l.Limit()), RetryAfter: wait}
	}
	return c.Pace(ctx, bytes, logs...)
}

// Pace is Charge without a refusal, for a caller that holds no buffer while it waits.
func (c *Call) Pace(ctx context.Context, bytes int, logs ...fragment.LogID) error {
	for bytes > 0 {
		q := c.quota()
		if q == nil {
			return nil
		}
		part := min(bytes, q.limiter.Burst()) // a batch may be larger than the burst
		taken, err := c.take(ctx, q, part, logs)
		if err != nil {
			return err
		}
		if taken {
			bytes -= part
		}
	}
	return nil
}

// take waits until q has the bytes. It takes none if the caller gets another quota first.
func (c *Call) take(ctx context.Context, q *byteQuota, bytes int, logs []fragment.LogID) (taken bool, err error) {
	r := q.limiter.ReserveN(time.Now(), bytes)
	if r.Delay() == 0 && ctx.Err() == nil {
		return true, c.mayAppend(ctx, logs)
	}
	ready := time.NewTimer(r.Delay())
	defer ready.Stop()
	for x := c.who.access.Load(); x.quota == q; x = c.who.access.Load() {
		select {
		case <-ready.C:
			return true, c.mayAppend(ctx, logs)
		case <-ctx.Done():
			err = context.Cause(ctx)
		case <-x.replaced:
			err = c.mayAppend(ctx, logs)
		}
		if err != nil {
			r.Cancel()
			return false, err
		}
	}
	return false, c.mayAppend(ctx, logs)
}

func (c *Call) mayAppend(ctx context.Context, logs []fragment.LogID) error {
	for _, log := range logs {
		if err := c.AllowID(ctx, Append, log); err != nil {
			return err
		}
	}
	return c.Valid()
}

// sharedReads is the read quota of all callers without a stored token. It belongs to the process, as
// the cores do, so it also protects a node that has no Authorizer.
var sharedReads = readquota.New()

// ReadQuota returns the quota of the caller's searches at this node. It is never nil.
func (c *Call) ReadQuota() *readquota.Quota {
	if c == nil {
		return sharedReads
	}
	return cmp.Or(c.who.access.Load().reads, sharedReads)
}
