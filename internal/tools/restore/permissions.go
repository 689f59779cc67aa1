package restore

import (
	"context"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/security/auth"
)

// neededOnLog returns the permissions without which the restore would fail. existing is nil if the name is free.
func (r *restore) neededOnLog(existing *wpd.LogInfo) []auth.Permission {
	needed := []auth.Permission{auth.Create, auth.Append}
	if existing != nil && !existing.Importing {
		return needed
	}
	releasesHold := r.NoPause && r.needsHold()
	if len(r.report.Holds) > 0 || r.report.Snapshots > 0 || releasesHold {
		needed = append(needed, auth.Trim)
	}
	if r.report.Snapshots > 0 {
		needed = append(needed, auth.Read)
	}
	return needed
}

// checkAllowed is for a dry run.
func (r *restore) checkAllowed(ctx context.Context, name string, needed ...auth.Permission) error {
	if r.Allowed == nil {
		return nil
	}
	for _, need := range needed {
		if err := r.Allowed(ctx, need, name); err != nil {
			return err
		}
	}
	return nil
}

// checkGroupAllowed returns what setting a group's offsets would be denied with.
func (r *restore) checkGroupAllowed(ctx context.Context, group string) error {
	if err := r.checkAllowed(ctx, group, auth.Group); err != nil {
		return err
	}
	return r.checkAllowed(ctx, r.As, auth.Read)
}

// checkCursorAllowed returns what setting a cursor would be denied with.
func (r *restore) checkCursorAllowed(ctx context.Context, holds bool) error {
	if holds {
		return r.checkAllowed(ctx, r.As, auth.Cursor, auth.Trim)
	}
	return r.checkAllowed(ctx, r.As, auth.Cursor)
}
