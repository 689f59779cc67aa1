// Package retry computes the pauses between attempts and waits them out. The
// caller keeps its own loop and decides which errors are worth another attempt.
package retry

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff is an exponential backoff. It holds no state: the caller counts the
// attempts. Min and Max must be positive.
type Backoff struct {
	Min time.Duration // the first pause
	Max time.Duration // no pause is longer
}

// Delay returns pause number n, counted from 0: Min doubled n times, at most
// Max. A negative n counts as 0.
func (b Backoff) Delay(n int) time.Duration {
	n = max(n, 0)
	if b.Min > b.Max>>n { // Min<<n would exceed Max, and might overflow
		return b.Max
	}
	return b.Min << n
}

// Jittered returns a random pause between half of Delay(n) and all of it, so
// that clients that failed together do not retry together.
func (b Backoff) Jittered(n int) time.Duration {
	return Jitter(b.Delay(n), rand.Float64())
}

// Jitter maps r in [0, 1) evenly to the upper half of d. It serves callers that
// have their own source of random numbers.
func Jitter(d time.Duration, r float64) time.Duration {
	half := d / 2
	return half + time.Duration(r*float64(d-half))
}

// Sleep waits until d has passed or ctx ends. It returns the context's cause if
// ctx has ended by then, and nil otherwise. It does not wait if d <= 0.
func Sleep(ctx context.Context, d time.Duration) error {
	if d > 0 {
		t := time.NewTimer(d)
		defer t.Stop()
		select {
		case <-t.C:
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// Outlast returns a context that ends some time after ctx has ended. It is for a request that should be made even
// if the caller has gone, and that may take its time as long as the caller waits.
func Outlast(ctx context.Context, by time.Duration) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		_ = Sleep(longer, by) // an error means that it has ended already
		cancel()
	})
	return longer, func() {
		stop()
		cancel()
	}
}

// IfSlow calls f, and once more without a limit if the first call takes longer than patience. It suits a request that
// is safe to repeat, and that the store does not hedge.
func IfSlow(ctx context.Context, patience time.Duration, f func(context.Context) error) error {
	first, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := f(first); err == nil || first.Err() == nil {
		return err
	}
	return f(ctx)
}
