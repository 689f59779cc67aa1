package wpd

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/wal/api"
)

// GCReport says what a cycle of garbage collection did.
type GCReport = api.GCReport

// RunGC does a whole cycle of retention, compaction and garbage collection for the whole
// cluster, and returns when the space is free. Nodes do the same in the background, so few
// programs need it. The cycle stops when ctx ends or the node closes; what it did stays done.
func (c *Client) RunGC(ctx context.Context) (GCReport, error) {
	s, err := c.collector()
	if err != nil {
		return GCReport{}, err
	}
	return s.RunGC(ctx)
}

func (c *Client) collector() (api.Collector, error) {
	s, ok := c.service.(api.Collector)
	if !ok {
		return nil, fmt.Errorf("%w: this service has no garbage collection", errors.ErrUnsupported)
	}
	return s, c.check()
}
