package auth

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/internal/retry"
	"github.com/wpd-io/wpd/wal/api"
)

// waitersMax bounds the calls of one token that wait for its quota. Each keeps up to a
// flow-control window in the server's receive buffer, which all tokens share.
const waitersMax = 16

// byteQuota limits the appended bytes of one token at this node. It allows a burst of one second.
type byteQuota struct {
	limiter *rate.Limiter
	waiters atomic.Int32
}

func newByteQuota(perSecond uint64) *byteQuota {
	if perSecond == 0 {
		return nil
	}
	return &byteQuota{limiter: rate.NewLimiter(rate.Limit(perSecond), int(min(perSecond, math.MaxInt32)))}
}

// HasQuota reports whether Charge may hold the caller back.
func (c *Call) HasQuota() bool { return c != nil && c.who.quota != nil }

// Charge takes bytes from the caller's quota, and waits until the quota has them. Errors: an
// *api.BusyError with the time to wait, if that would pass ctx's deadline or too many calls
// wait; the cause of ctx; those of Valid.
func (c *Call) Charge(ctx context.Context, bytes int) error {
	if !c.HasQuota() || c.who.quota.limiter.AllowN(time.Now(), bytes) {
		return nil
	}
	l, waiters := c.who.quota.limiter, &c.who.quota.waiters
	defer waiters.Add(-1)
	wait := time.Duration((float64(bytes) - l.Tokens()) / float64(l.Limit()) * float64(time.Second))
	if deadline, ok := ctx.Deadline(); waiters.Add(1) > waitersMax || ok && time.Until(deadline) < wait {
		return &api.BusyError{What: fmt.Sprintf("%s is over its quota of %.0f appended bytes per second", c.who, l.Limit()), RetryAfter: wait}
	}
	return c.Pace(ctx, bytes)
}

// Pace is Charge without a refusal, for a caller that holds no buffer while it waits.
func (c *Call) Pace(ctx context.Context, bytes int) error {
	if !c.HasQuota() {
		return nil
	}
	for l := c.who.quota.limiter; bytes > 0; bytes -= l.Burst() { // a batch may be larger than the burst
		r := l.ReserveN(time.Now(), min(bytes, l.Burst()))
		if retry.Sleep(ctx, r.Delay()) != nil {
			r.Cancel()
			return context.Cause(ctx)
		}
		if err := c.Valid(); err != nil {
			return err
		}
	}
	return nil
}
