package client

import (
	"context"
	"fmt"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// checkKnowsTTL refuses to create a log at a node that would ignore its time to live. c may be nil.
func (n *node) checkKnowsTTL(c *api.LogConfig) error {
	if c == nil || c.TTL == 0 || n.knowsTTL.Load() {
		return nil
	}
	return fmt.Errorf("%w: the node at %s cannot give a log a time to live: upgrade it", api.ErrInvalid, n.addr)
}

// callCreating is call for a request that creates a log with a configuration.
func (p *pool) callCreating(ctx context.Context, c *api.LogConfig, f request) error {
	return p.attempt(ctx, anyNode, callTries, func(n *node) error {
		if err := n.checkKnowsTTL(c); err != nil {
			return err
		}
		return n.call(ctx, nonIdempotent, f)
	})
}

func lacksTTL(m *logv1.LogConfig) bool { return m == nil || m.TtlMicros == nil }

var errTTLIgnored = fmt.Errorf("%w: the node has changed the other settings, but cannot change a time to live: upgrade it", api.ErrInvalid)
