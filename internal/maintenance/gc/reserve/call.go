package reserve

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
)

// createPatience is how long a collector's create is repeated, for example while access is denied.
const createPatience = 5 * time.Minute

var errNotCreated = fmt.Errorf("the store has not taken it within %v", createPatience)

// refusalsMax is after how many attempts without space a collector's create fails. Another node
// may take space between its release and its use, so one attempt is too few.
const refusalsMax = 3

type (
	callKey  struct{}
	packsKey struct{}
)

// call is one create of a collector.
type call struct {
	packs    bool
	refusals atomic.Int32
	giveUp   context.CancelCauseFunc
}

func (c *call) refuse(err error) {
	if c.refusals.Add(1) >= refusalsMax {
		c.giveUp(err)
	}
}

// ForPacks returns a context in which [FailFast] lets compaction use the reserve too. The caller
// must copy less than [Store.Spare], or no space is left for the checkpoints that free it again.
func ForPacks(ctx context.Context) context.Context { return context.WithValue(ctx, packsKey{}, true) }

// FailFast returns a view of a wrapped bucket whose creates end: with ErrFull if there is no space, and
// after createPatience in any case. The bucket would repeat them for ever. The collector that should make
// room would wait with it, and report no failure.
func FailFast(s collect.Store) collect.Store { return failFast{s} }

type failFast struct{ collect.Store }

func (s failFast) Create(ctx context.Context, key string, parts ...[]byte) error {
	ctx, stop := context.WithTimeoutCause(ctx, createPatience, errNotCreated)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := s.Store.Create(context.WithValue(ctx, callKey{}, &call{packs: ctx.Value(packsKey{}) != nil, giveUp: cancel}), key, parts...)
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, ErrFull) {
		return cause
	}
	return err
}
