package membership

import (
	"context"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/membership/health"
)

// These hooks let package testcluster look at a node's metadata and verdicts, without adding to the node's public API.

// ViewNode calls f with the metadata that a *node.Node has applied, under the rules of
// cluster.Member.View. It asks no other node. Package node sets it.
var ViewNode func(node any, f func(*fsm.State))

// Verdicts is cluster.Verdicts for a *node.Node. Package node sets it.
var Verdicts func(node any) map[string]health.Verdict

// InjectVerdict is cluster.InjectVerdict for a *node.Node. Package node sets it.
var InjectVerdict func(ctx context.Context, node any, identity string, cause health.Cause) error
