package node

import (
	"context"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/membership"
	"github.com/wpd-io/wpd/internal/membership/health"
)

func init() {
	membership.ViewNode = func(n any, f func(*fsm.State)) { n.(*Node).member.View(f) }
	membership.Verdicts = func(n any) map[string]health.Verdict { return cluster.Verdicts(n.(*Node).member) }
	membership.InjectVerdict = func(ctx context.Context, n any, identity string, cause health.Cause) error {
		return cluster.InjectVerdict(ctx, n.(*Node).member, identity, cause)
	}
}
