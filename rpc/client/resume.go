package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

const (
	// resumeWait is how long a reader tries to resume a broken stream. It outlasts a node's restart or a failover.
	resumeWait = 2 * time.Minute
	// steadyAfter is how long a stream that delivers nothing must stay open to count as a success. An open alone is
	// none, or a node that breaks every stream at once would be asked without a pause, and for ever.
	steadyAfter = retryPauseMax
)

// outage is a reader's attempts to resume since its last success. The zero value says that there were none.
type outage struct {
	pause  pauses
	until  time.Time // the deadline of the attempts; zero: it begins with the next one
	opened time.Time // when the last attempt opened a stream; zero: it failed
}

// resume is pool.resume with the outage's pauses and deadline. Both begin anew if the last stream was steady.
func (o *outage) resume(ctx context.Context, p *pool, open func(context.Context, *node) error) error {
	if !o.opened.IsZero() && time.Since(o.opened) >= steadyAfter {
		*o = outage{}
	}
	if o.until.IsZero() {
		o.until = time.Now().Add(resumeWait)
	}
	o.opened = time.Time{}
	if err := p.resume(ctx, &o.pause, o.until, open); err != nil {
		return err
	}
	o.opened = time.Now()
	return nil
}

// renewDeadline gives a caller that asks again the whole of resumeWait. The pauses keep their length.
func (o *outage) renewDeadline() { o.until = time.Time{} }

// unreachedPauseMax bounds the pauses while no node is reachable, so that a node that is up only briefly is not missed
// each time.
const unreachedPauseMax = 100 * time.Millisecond

// resume opens a stream to replace one that broke.
func (p *pool) resume(ctx context.Context, pause *pauses, until time.Time, open func(context.Context, *node) error) error {
	limited, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	var why error
	for {
		// The first attempt is immediate. The pause grows after each feed that can't be opened, or that breaks before
		// it delivers anything.
		if pause.last == 0 || pause.wait(limited, why) {
			pause.last = max(pause.last, 1)
			n, _, err := p.reach(limited)
			if err == nil {
				err = open(limited, n)
			} else {
				pause.last = min(pause.last, unreachedPauseMax)
			}
			if !errors.Is(err, api.ErrUnavailable) {
				return err
			}
			if limited.Err() == nil {
				why = err
			}
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case limited.Err() == nil:
			continue
		case why == nil: // no attempt completed before the deadline
			why = p.unreachable(ctx, errors.New("no answer"))
		}
		return fmt.Errorf("the stream broke, and could not go on for %v: %w", resumeWait, why)
	}
}
