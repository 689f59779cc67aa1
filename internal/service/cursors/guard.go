package cursors

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
)

// Setting or deleting a cursor that holds back retention decides which entries are kept, so it
// needs the permission trim and is audited. Only the node that the client calls knows the caller,
// and only the shard's writer knows, without a race, whether the cursor holds. So the change is
// first tried on the condition that the cursor does not hold.

// unlessHoldingKey is the gRPC metadata that carries the condition in a forwarded call.
const unlessHoldingKey = "wpd-unless-holding"

// change is a SetCursor or a DeleteCursor.
type change struct {
	key
	next fragment.LSN // 0: it stays
	hold *bool        // nil: it stays
}

// guarded calls do, a second time if the cursor holds and the caller may change that. With
// unlessHolding, do must leave a holding cursor as it is and return a *api.HeldError.
func (c change) guarded(ctx context.Context, do func(ctx context.Context, unlessHolding bool) (api.Cursor, error)) (api.Cursor, error) {
	caller := auth.From(ctx)
	switch {
	case rpc.Forwarded(ctx):
		return do(ctx, rpc.HasFlag(ctx, unlessHoldingKey))
	case caller == nil:
		return do(ctx, false)
	case c.hold == nil || !*c.hold:
		cursor, err := do(rpc.WithFlag(ctx, unlessHoldingKey), true)
		if !errs.Has[*api.HeldError](err) {
			return cursor, err
		}
	}
	caller.Audit("cursor", c.name)
	if c.next != 0 {
		caller.Audit("next_lsn", c.next)
	}
	if c.hold != nil {
		caller.Audit("hold", *c.hold)
	}
	if err := caller.AllowID(ctx, auth.Trim, c.log); err != nil {
		return api.Cursor{}, fmt.Errorf("change the hold of cursor %q, or the cursor while it holds: %w", c.name, err)
	}
	return do(ctx, false)
}

// auditReader records who has become the reader of a holding cursor, whose commits move the hold.
func auditReader(ctx context.Context, c api.Cursor) {
	if c.Hold && !rpc.Forwarded(ctx) {
		auth.From(ctx).Audit("cursor", c.Name)
	}
}
