package logcall

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// List is logs.List for the logs that the caller may see. It asks only for those, so
// other callers' logs cost nothing and never make a page look like the last one. r.Limit is positive.
func List(ctx context.Context, caller *auth.Call, logs logservice.Logs, r logservice.Listing) ([]api.LogInfo, error) {
	scopes, seesAll := caller.Scopes(r.Prefix)
	if seesAll {
		return logs.List(ctx, r)
	}
	var all []api.LogInfo
	for _, scope := range scopes {
		for r.Limit > 0 {
			page, err := listScope(ctx, logs, scope, r)
			if err != nil {
				return nil, err
			}
			if len(page) == 0 {
				break
			}
			all = append(all, page...)
			r.After = page[len(page)-1].Name
			r.Limit -= len(page)
		}
	}
	return all, nil
}

// listScope is logs.List for a scope in place of r.Prefix.
func listScope(ctx context.Context, logs logservice.Logs, scope auth.Scope, r logservice.Listing) ([]api.LogInfo, error) {
	if scope.Prefix {
		r.Prefix = scope.Name
		return logs.List(ctx, r)
	}
	if scope.Name <= r.After {
		return nil, nil
	}
	var info api.LogInfo
	found, err := logs.Lookup(ctx, scope.Name)
	if err == nil && r.AllowStale {
		info, err = logs.Info(ctx, found.ID, api.WithSizes)
	} else if err == nil {
		info, err = logservice.Describe(ctx, logs, found.ID)
	}
	if errors.Is(err, api.ErrNotFound) {
		return nil, nil
	}
	return []api.LogInfo{info}, err
}
