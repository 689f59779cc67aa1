package cluster

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/raftlog"
	"github.com/wpd-io/wpd/cluster/raftstream"
	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	// poolMax is how many idle connections are kept per member.
	poolMax = 3
	// rpcTimeout bounds one Raft request, or each 256 KiB of a snapshot. A follower may need
	// that long to write a batch to its disk.
	rpcTimeout = 5 * time.Second
)

// raftTransport is the interface that both the network and the in-memory transport implement.
type raftTransport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// newGroupTransport returns raft's transport to other members.
func newGroupTransport(g *raftBackend, s *raftstream.Layer) *raft.NetworkTransport {
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider: addressBook{g},
		Logger:                raftlog.New(g.logger).Named("net"),
		Stream:                s,
		MaxPool:               poolMax,
		Timeout:               rpcTimeout,
		// Pipelining is off, because it can deadlock in Raft 1.7.3. After a failed response
		// Raft stops reading the pipeline. One more request then blocks forever, and so does
		// Shutdown, while heartbeats still succeed.
		MaxRPCsInFlight:         1,
		MsgpackUseNewTimeFormat: true,
	})
}

// addressBook looks up members' addresses by identity. The addresses in Raft's configuration
// may be outdated, even all of them at once.
type addressBook struct{ g *raftBackend }

// ServerAddr implements raft.ServerAddressProvider.
func (b addressBook) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return b.g.raftAddress(string(id)), nil
}

// watch wraps a transport so that its AppendEntries responses are recorded.
func (f *followerTracker) watch(t raftTransport) raftTransport { return &watchedTransport{t, f} }

type watchedTransport struct {
	raftTransport
	followers *followerTracker
}

// AppendEntries implements raft.Transport. Heartbeats pass through it too, including those
// that VerifyLeader triggers. So a healthy member responds five to ten times per
// Config.Heartbeat.
func (t *watchedTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	sent := t.followers.begin()
	if err := t.raftTransport.AppendEntries(id, target, args, resp); err != nil {
		return err
	}
	t.followers.record(id, args.Term, sent, resp)
	if resp.Success && args.PrevLogEntry > 0 {
		t.followers.replicated(id)
	}
	return nil
}

// persistentTransport repeats a replication request until the member answers. Raft's own
// backoff grows to 10 s and cannot be configured, so a member that had been down for a
// while would wait that long for the log.
type persistentTransport struct {
	raftTransport
	g *raftBackend
}

// AppendEntries implements raft.Transport. Raft tolerates a request that arrives twice.
func (t persistentTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	g, heartbeat := t.g, args.PrevLogEntry == 0 && len(args.Entries) == 0
	wanted := func() bool {
		return g.leads() && g.raft.CurrentTerm() == args.Term &&
			slices.ContainsFunc(g.servers(), func(s raft.Server) bool { return s.ID == id })
	}
	pauses := retry.Backoff{Min: retryMin, Max: g.config.Heartbeat}
	for n := 0; ; n++ {
		err := t.raftTransport.AppendEntries(id, target, args, resp)
		if err == nil || heartbeat || retry.Sleep(g.life, pauses.Delay(n)) != nil || !wanted() {
			return err
		}
	}
}
