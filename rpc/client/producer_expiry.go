package client

import (
	"context"
	"fmt"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// withProducerExpiry is withCompaction, and also fails if the node would ignore the expiry of producers.
// A node that knows that setting knows all others.
func withProducerExpiry[T configured](ctx context.Context, p *pool, c *logv1.LogConfig, call func() (T, error)) (m T, err error) {
	if c.GetProducerExpiryMicros() == 0 {
		return withCompaction(ctx, p, c, call)
	}
	a, err := askLog(ctx, p, idempotent, &logv1.HelloRequest{}, logv1.LogServiceClient.Hello)
	if err != nil {
		return m, err
	}
	if !a.GetKnowsProducerExpiry() {
		return m, fmt.Errorf("%w: node %s runs version %s, in which producers cannot expire: upgrade it", api.ErrForbidden, a.GetNodeId(), a.GetVersion())
	}
	if m, err = call(); err == nil && m.GetConfig().GetProducerExpiryMicros() == 0 {
		err = fmt.Errorf("%w: a node of an older version stored the configuration of %q without the expiry of producers", api.ErrUncertain, m.GetName())
	}
	return m, err
}
