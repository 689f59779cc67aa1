package txn

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// Pauser begins or ends the pause of commits with a random id. The beginning returns when all earlier commits
// have all their markers. The result changes with each commit, and with each new coordinator.
type Pauser func(ctx context.Context, id uint64, resume bool) (progress []uint64, _ error)

// resumeTimeout bounds the end of a pause. That outlives its caller, or all commits would wait until the pause expires.
const resumeTimeout = 5 * time.Second

// BetweenCommits calls f while every transaction has all of its commit markers or none. So the ends of logs
// that f reads include no half of one, provided that they include all that was acknowledged before.
//
// A pause expires, a new coordinator does not know of it, and a commit that earlier pauses have held for long
// passes it. The error is then api.ErrUnavailable, and the caller must discard what f has found.
func BetweenCommits(ctx context.Context, pause Pauser, f func() error) error {
	id := rand.Uint64()
	before, err := pause(ctx, id, false)
	if err == nil {
		err = f()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), resumeTimeout)
	defer cancel()
	after, resumeErr := pause(ctx, id, true)
	if err = cmp.Or(err, resumeErr); err == nil && !slices.Equal(before, after) {
		return fmt.Errorf("%w: a transaction may have been committed during the pause of commits", api.ErrUnavailable)
	}
	return err
}
