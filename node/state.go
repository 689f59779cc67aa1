package node

import (
	"context"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/membership/health"
	"github.com/wpd-io/wpd/internal/membership/nodestate"
)

func init() {
	nodestate.View = func(n any, f func(*fsm.State)) { n.(*Node).member.View(f) }
	nodestate.Verdicts = func(n any) map[string]health.Verdict { return cluster.Verdicts(n.(*Node).member) }
	nodestate.InjectVerdict = func(ctx context.Context, n any, identity string, cause health.Cause) error {
		return cluster.InjectVerdict(ctx, n.(*Node).member, identity, cause)
	}
}
