package gc

import (
	"context"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// unlessStalled runs f, which waits for the metadata. A stateless node keeps those in its bucket, and repeats a
// refused record until there is space. f is cancelled then, so that its cycle ends and reports why.
//
// It must not cover a sweep, whose deletions may be what makes room for that record.
func unlessStalled(ctx context.Context, space Space, f func(context.Context) error) error {
	if space == nil {
		return f(ctx)
	}
	if err := space.Stalled(); err != nil {
		return err
	}
	watched, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for retry.Sleep(watched, spaceCheck) == nil {
			if err := space.Stalled(); err != nil {
				cancel(err)
			}
		}
	}()
	err := f(watched)
	if err != nil && watched.Err() != nil && ctx.Err() == nil {
		return context.Cause(watched)
	}
	return err
}

// failFastMeta is a Meta whose calls run under unlessStalled.
type failFastMeta struct {
	Meta
	space Space
}

func (m failFastMeta) Propose(ctx context.Context, c *fsmpb.Command) (r fsm.Result, err error) {
	err = unlessStalled(ctx, m.space, func(ctx context.Context) (err error) {
		r, err = m.Meta.Propose(ctx, c)
		return err
	})
	return r, err
}

func (m failFastMeta) Confirm(ctx context.Context) error {
	return unlessStalled(ctx, m.space, m.Meta.Confirm)
}
