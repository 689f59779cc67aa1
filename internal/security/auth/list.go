package auth

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/wal/api"
)

// List is api.Service.List for the logs that the caller may see. It asks only for those, so
// other callers' logs cost nothing and never make a page look like the last one. limit is positive.
func (c *Call) List(ctx context.Context, logs api.Service, prefix, after string, limit int) ([]api.LogInfo, error) {
	if c == nil || c.who.grants().allowEverywhere(Any) {
		return logs.List(ctx, prefix, after, limit)
	}
	var all []api.LogInfo
	for _, scope := range c.who.grants().withPartitions().visible(prefix) {
		for len(all) < limit {
			page, err := listScope(ctx, logs, scope, after, limit-len(all))
			if err != nil {
				return nil, err
			}
			if len(page) == 0 {
				break
			}
			all, after = append(all, page...), page[len(page)-1].Name
		}
	}
	return all, nil
}

func listScope(ctx context.Context, logs api.Service, scope Grant, after string, limit int) ([]api.LogInfo, error) {
	if scope.prefix {
		return logs.List(ctx, scope.name, after, limit)
	}
	if scope.name <= after {
		return nil, nil
	}
	var info api.LogInfo
	id, err := logs.Lookup(ctx, scope.name)
	if err == nil {
		info, err = logs.Info(ctx, id)
	}
	if errors.Is(err, api.ErrNotFound) {
		return nil, nil
	}
	return []api.LogInfo{info}, err
}
