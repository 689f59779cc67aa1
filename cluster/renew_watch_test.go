package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// cutPeers fails renewals and pings while cut is set.
type cutPeers struct {
	probingPeers
	cut *atomic.Bool
}

func (p cutPeers) Renew(ctx context.Context, to health.Callee, r Renewal) (Renewed, error) {
	if p.cut.Load() {
		return Renewed{}, ErrUnreachable
	}
	return p.townPeers.Renew(ctx, to, r)
}

func (p cutPeers) Confirm(ctx context.Context, to health.Callee) (uint64, error) {
	if p.cut.Load() {
		return 0, ErrUnreachable
	}
	return p.townPeers.Confirm(ctx, to)
}

// All gRPC ports are cut during a rolling upgrade. A member without a prober answers the
// survey as a released version does, so the leaders have to guess.
func TestLeadershipSettlesWithoutSurvey(t *testing.T) {
	for name, c := range map[string]struct {
		old       []string
		transfers float64
	}{
		"one old node":  {[]string{"n1"}, 1}, // it leads, and guesses once
		"two old nodes": {[]string{"n2", "n3"}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var cut atomic.Bool
				w := newTown(t)
				nodes := w.form(3, func(config *Config) {
					config.Peers = cutPeers{probingPeers{townPeers: config.Peers.(*townPeers)}, &cut}
					if slices.Contains(c.old, config.Name) {
						config.Peers = struct{ Peers }{config.Peers}
					}
				})
				first := nodes[0].m()
				require.NoError(t, w.leader(nodes...).m().TransferLeader(t.Context(), first.Identity()))
				time.Sleep(TTLDefault)
				require.True(t, first.Leads())

				cut.Store(true)
				time.Sleep(10 * TTLDefault)
				term := first.group.raft.CurrentTerm()
				time.Sleep(20 * TTLDefault)
				require.Equal(t, term, first.group.raft.CurrentTerm(), "leadership has settled")
				var transfers float64
				for _, n := range nodes {
					transfers += testutil.ToFloat64(n.m().metrics.abdications)
					age, _ := n.m().Ages(n.m().Identity())
					require.Equal(t, n.m().Leads(), age < TTLDefault, "only the leader renews")
				}
				require.Equal(t, c.transfers, transfers)

				cut.Store(false)
				time.Sleep(TTLDefault)
				for _, n := range nodes {
					age, ok := n.m().Ages(n.m().Identity())
					require.True(t, ok && age < TTLDefault, n.name)
				}
			})
		})
	}
}
