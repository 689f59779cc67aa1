package cluster

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// A verdict is about one boot, and about the time since the probe began.
func TestVerdictIsDropped(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newLapseWorld(t, "n1", "n2", "n3")
		now := func() time.Duration { return w.table.clock.now().mono }
		w.grant("n2")
		w.pass(time.Second, "n1", "n2", "n3")

		began := now()
		w.pass(time.Millisecond, "n2")
		require.False(t, w.table.noteCrashLocked(w.s, "n2", 1, began), "it has renewed meanwhile")
		require.Empty(t, w.orders())

		w.boot("n3", 2)
		w.grant("n3")
		require.False(t, w.table.noteCrashLocked(w.s, "n3", 1, now()), "it has started again")
		require.Empty(t, w.orders())

		w.renew("n3")
		require.True(t, w.table.noteCrashLocked(w.s, "n2", 1, now()))
		require.False(t, w.table.aliveLocked("n2", now()))
		require.Equal(t, []string{"1 of n2 lapsed: n1 seals from 0"}, w.orders())

		w.boot("n2", 2)
		w.grant("n2")
		require.Empty(t, w.orders(), "the verdict was about the boot before")
		w.renew("n2")
		require.True(t, w.table.aliveLocked("n2", now()))
	})
}

// A new leader waits neither for the lease nor for the renewal of a crashed boot.
func TestVerdictOfNewLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newLapseWorld(t, "n1", "n2", "n3")
		w.grant("n2")
		w.grant("n3")
		w.pass(time.Second, "n1", "n2", "n3")
		require.True(t, w.table.enterLocked(2))
		require.True(t, w.table.noteCrashLocked(w.s, "n2", 1, w.table.clock.now().mono))
		require.Equal(t, []string{"1 of n2 lapsed: n1 seals from 0"}, w.orders(), "n3 keeps its lease")
		w.renew("n3")
		answer := w.table.answerLocked(w.s, Renewal{Identity: "n1", Boot: 1})
		require.Len(t, answer.Nodes, 2, "n2 has not renewed here")
		require.Zero(t, w.table.placementDelayLocked(w.s))
	})
}

func TestBestCandidate(t *testing.T) {
	require.Empty(t, bestCandidate(nil))
	require.Equal(t, "b", bestCandidate(map[string]health.Finding{"a": {LastIndex: 7}, "b": {LastIndex: 8}, "c": {LastIndex: 8}}))
}

// probingPeers adds probes to a town. No town node listens at its gRPC port, so Raft's port decides.
type probingPeers struct {
	*townPeers
	old bool // the other nodes do not know the call
}

func (p probingPeers) Probe(ctx context.Context, to health.Callee, r health.ProbeRequest) (health.Finding, error) {
	m, err := p.at(to.Addr)
	if err != nil || p.old {
		return health.Finding{}, errors.Join(err, errors.ErrUnsupported)
	}
	f := ServeProbe(ctx, m, r)
	return f, ctx.Err() // as with gRPC, a canceled call gets no answer
}

func TestWhoIsReplacedAtOnce(t *testing.T) {
	for name, c := range map[string]struct {
		mute, oldVoters, atOnce bool
	}{
		"closed":               {atOnce: true},
		"muted":                {mute: true},
		"voters without Probe": {oldVoters: true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newTown(t)
				nodes := w.form(3, func(config *Config) { config.Peers = probingPeers{config.Peers.(*townPeers), c.oldVoters} })
				lead := w.leader(nodes...)
				writer := nodes[0]
				if writer == lead {
					writer = nodes[1]
				}
				epoch, err := writer.m().Grant(t.Context(), fsm.Grant{Window: 8})
				require.NoError(t, err)
				time.Sleep(TTLDefault)
				m := lead.m()
				var hints atomic.Int32
				m.group.streams.OnBreak(func(identity string) {
					hints.Add(1)
					m.prober.suspect(identity)
				})
				began := time.Now()
				if c.mute {
					writer.m().group.streams.Mute(true)
				} else {
					writer.close()
				}
				w.eventually(func() (sealing bool) {
					m.View(func(s *fsm.State) {
						chain, _ := s.Chain(epoch)
						sealing = chain.State == fsm.ChainSealing
					})
					return sealing
				})
				require.Positive(t, hints.Load())
				require.Equal(t, c.atOnce, time.Since(began) < TTLDefault*4/5)
				require.Equal(t, c.atOnce, testutil.ToFloat64(m.metrics.lease.crashes) > 0)
			})
		})
	}
}
