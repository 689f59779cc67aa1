package node

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/contract/withdraw"
)

// withdrawEvery is half the default interval of the renewals, whose answers bring the verdicts.
const withdrawEvery = 250 * time.Millisecond

// withdrawWhileSick keeps the front ends' signals current, until ctx ends.
func withdrawWhileSick(ctx context.Context, m *cluster.Member, signals *withdraw.Signals) {
	for retry.Sleep(ctx, withdrawEvery) == nil {
		verdict := cluster.Verdicts(m)[m.Identity()]
		signals.Update(verdict.Cause, cluster.Stalled(m))
	}
}
