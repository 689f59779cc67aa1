package node

import (
	"context"

	"github.com/wpd-io/wpd/internal/filter"
	"github.com/wpd-io/wpd/wal/api"
)

// Filter implements api.Filters.
func (s singleService) Filter(ctx context.Context, r api.FilterRequest) (api.FilterStream, error) {
	return openFilter(ctx, s, r)
}

// Filter implements api.Filters.
func (s clusterService) Filter(ctx context.Context, r api.FilterRequest) (api.FilterStream, error) {
	return openFilter(ctx, s, r)
}

func openFilter(ctx context.Context, logs filter.Logs, r api.FilterRequest) (api.FilterStream, error) {
	scan, err := filter.Open(ctx, logs, r)
	if err != nil {
		return nil, err
	}
	return scan, nil
}
