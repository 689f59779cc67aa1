package console

import (
	"context"
	"errors"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// confirmPatience is how long a page waits for the confirmation of a tail. The console is needed most in an outage, so
// it then shows what the node knows, and marks it.
const confirmPatience = time.Second

// confirmedOrStale asks for a confirmed answer, and for a stale one if that is unavailable or late.
func confirmedOrStale[A any](ctx context.Context, ask func(ctx context.Context, allowStale bool) (A, error)) (answer A, stale bool, err error) {
	confirming, cancel := context.WithTimeout(ctx, confirmPatience)
	defer cancel()
	answer, err = ask(confirming, false)
	unconfirmed := confirming.Err() != nil || errors.Is(err, api.ErrUnavailable)
	if err == nil || !unconfirmed {
		return answer, false, err
	}
	answer, err = ask(ctx, true)
	return answer, true, err
}
