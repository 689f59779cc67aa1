package reserve

import (
	"context"
	"errors"
	"sync/atomic"
)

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

// FailFast runs one create on a wrapped bucket, and ends it with ErrFull if there is no space.
// The bucket would repeat it for ever, and the collector that should make room would wait with it.
func FailFast(ctx context.Context, create func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := create(context.WithValue(ctx, callKey{}, &call{packs: ctx.Value(packsKey{}) != nil, giveUp: cancel}))
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, ErrFull) {
		return cause
	}
	return err
}
