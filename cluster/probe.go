package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/cluster/raftstream"
	"github.com/wpd-io/wpd/fsm"
)

// prober probes other nodes, and asks the voters to do the same. It finds nodes that have
// crashed (probe_crash.go), that run but cannot be reached (probe_reach.go), that are silent
// (probe_silence.go), and that are slow (probe_health.go).
type prober struct {
	m       *Member
	client  health.ProbeClient
	limits  health.Limits
	sensors *sensors
	checker health.Checker
	passes  health.Pace // of the checks of the bucket that this member has passed in a row

	mu sync.Mutex
	// suspects has the nodes that are being probed for a crash. The value is true if another
	// hint has arrived since the probe began.
	suspects map[string]bool
	// polling has the nodes about whose silence the voters are being asked.
	polling map[string]bool
	// foundSilent has the nodes that this member has just found silent, with the time.
	foundSilent map[string]time.Time
}

func newProber(m *Member) *prober {
	client, ok := m.config.Peers.(health.ProbeClient)
	if !ok {
		return nil
	}
	limits := health.LimitsFor(m.config.TTL, m.config.Heartbeat)
	return &prober{
		m: m, client: client, limits: limits, sensors: &sensors{group: m.group, pauses: health.NewPauses(limits)},
		suspects: make(map[string]bool), polling: make(map[string]bool), foundSilent: make(map[string]time.Time),
	}
}

// ServeProbe answers another node's health.ProbeRequest. It is for package node.
func ServeProbe(ctx context.Context, m *Member, r health.ProbeRequest) health.Finding {
	if m.prober == nil {
		return health.Finding{}
	}
	f := m.prober.try(ctx, r)
	if f.Refused {
		m.prober.suspect(r.Identity) // this member may be the one that must campaign
	}
	return f
}

// try carries out a request here.
func (p *prober) try(ctx context.Context, r health.ProbeRequest) (f health.Finding) {
	m := p.m
	switch n := m.group.roster.node(r.Identity); {
	case r.Check:
		f.Check = p.checkSelf(ctx, r.BucketLimit)
	case n == nil || n.Removed || n.Boot != r.Boot:
	case n.Identity == m.me.Identity:
		f.Reached = true
	case r.Silence:
		f.Silent = p.isSilent(ctx, n)
	case r.Ping:
		f.Reached = p.ping(ctx, n)
	default:
		f.Refused = p.portsRefuse(ctx, n)
	}
	f.LastIndex = m.group.raft.LastIndex()
	f.Stalled = Stalled(m) != nil
	return f
}

// portsRefuse reports whether a node's Raft and gRPC ports both refuse a connection.
func (p *prober) portsRefuse(ctx context.Context, n *fsm.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, p.m.config.Heartbeat/2)
	defer cancel()
	if n.Raft == "" || n.GRPC == "" || !p.m.group.streams.Refuses(ctx, raftstream.Addr{Identity: n.Identity, HostPort: n.Raft}) {
		return false
	}
	c, err := p.m.config.Network.Dial(ctx, n.GRPC)
	if err == nil {
		_ = c.Close() // nothing was sent
	}
	return raftstream.Refused(err)
}

// ping reports whether a node answers a call. A follower answers Confirm at once.
func (p *prober) ping(ctx context.Context, n *fsm.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, p.pingTimeout())
	defer cancel()
	_, err := p.m.config.Peers.Confirm(ctx, health.Callee{Identity: n.Identity, Addr: n.GRPC})
	return err == nil || errors.Is(err, ErrNotLeader) || errors.Is(err, ErrBusy) || errors.Is(err, ErrClosed) || errors.Is(err, ErrRefused)
}

// ask has a node carry out a request. It reports false if the node did not answer.
func (p *prober) ask(ctx context.Context, identity string, r health.ProbeRequest) (health.Finding, bool) {
	if identity == p.m.me.Identity {
		return p.try(ctx, r), true
	}
	n := p.m.group.roster.node(identity)
	if n == nil || n.GRPC == "" {
		return health.Finding{}, false
	}
	f, err := p.client.Probe(ctx, health.Callee{Identity: identity, Addr: n.GRPC}, r)
	return f, err == nil
}

// poll sends a request to all voters except the probed node, and returns the findings that
// satisfy agrees. It returns nil unless those are a majority of all voters. With early, it
// returns as soon as it has a majority.
func (p *prober) poll(ctx context.Context, r health.ProbeRequest, agrees func(health.Finding) bool, early bool) map[string]health.Finding {
	voters := p.m.group.voters()
	majority := len(voters)/2 + 1
	var others []string
	for _, s := range withoutServer(voters, r.Identity) {
		others = append(others, string(s.ID))
	}
	return p.gather(ctx, others, r, agrees, majority, early)
}

// gather sends a request to some nodes, and returns the findings that satisfy agrees. It returns nil
// if those are fewer than needed. With early, it returns as soon as it has enough.
func (p *prober) gather(ctx context.Context, identities []string, r health.ProbeRequest, agrees func(health.Finding) bool,
	needed int, early bool,
) map[string]health.Finding {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	found := make(map[string]health.Finding)
	for _, identity := range identities {
		wg.Go(func() {
			f, ok := p.ask(ctx, identity, r)
			mu.Lock()
			defer mu.Unlock()
			if ok && agrees(f) {
				found[identity] = f
			}
			if early && len(found) >= needed {
				cancel()
			}
		})
	}
	wg.Wait()
	if len(found) < needed {
		return nil
	}
	return found
}
