package doctor

import (
	"context"
	"fmt"
	"time"
)

// checkTime is how long one check may take: a fifth of the time that ctx leaves, so that a store
// that stalls in one check is tested by the others too. A short examination gives it up to half.
// Zero means no limit.
func checkTime(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	total := time.Until(deadline)
	return max(total/5, min(total/2, time.Minute))
}

// limited runs one check within its time limit. If that ends it, overdue says how far it came.
func (x *exam) limited(ctx context.Context, check func(ctx context.Context)) (overdue error) {
	limit := x.checkTime
	if limit <= 0 {
		check(ctx)
		return nil
	}
	if x.stalled {
		limit /= 4 // all the remaining checks fit, even if each one stalls
	}
	within, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	check(within)
	if within.Err() == nil || ctx.Err() != nil {
		return nil
	}
	x.stalled = true
	why := fmt.Sprintf("the store stalls or is too slow: the check did not end within %v", limit.Round(100*time.Millisecond))
	if x.step != "" {
		why += " (" + x.step + ")"
	}
	return &unclearError{why}
}

// progress reports a step, and notes it for a check that runs out of time.
func (x *exam) progress(what string, done, of int) {
	if x.step = ""; of > 0 {
		x.step = fmt.Sprintf("%s: %d of %d", what, done, of)
	}
	x.opts.Progress(what, done, of)
}
