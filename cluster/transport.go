package cluster

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/internal/raftlog"
	"github.com/wpd-io/wpd/cluster/internal/raftstream"
	"github.com/wpd-io/wpd/internal/retry"
)

const (
	// poolMax is how many idle connections are kept per member.
	poolMax = 3
	// rpcTimeout bounds a request of raft's; for snapshots it is per 256 KiB. A
	// follower may need that long to write a batch to its disk.
	rpcTimeout = 5 * time.Second
)

// raftTransport is what the transports of raft that we use can do.
type raftTransport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// newGroupTransport returns raft's transport to other members.
func newGroupTransport(m *Member, s *raftstream.Layer) *raft.NetworkTransport {
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider: addressBook{m},
		Logger:                raftlog.New(m.logger).Named("net"),
		Stream:                s,
		MaxPool:               poolMax,
		Timeout:               rpcTimeout,
		// No pipeline: that of raft 1.7.3 can lock itself up. After an answer that
		// is not a success nobody reads the others; if one more request is sent
		// then, that waits for ever, and with it Shutdown, while heartbeats look well.
		MaxRPCsInFlight:         1,
		MsgpackUseNewTimeFormat: true,
	})
}

// addressBook finds members by their identity: they may have moved since they
// were put into raft's configuration, all at once even.
type addressBook struct{ m *Member }

// ServerAddr implements raft.ServerAddressProvider.
func (b addressBook) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return b.m.raftAddress(string(id)), nil
}

// watch returns a transport that tells of what is answered over it.
func (a *answers) watch(t raftTransport) raftTransport { return &watchedTransport{t, a} }

type watchedTransport struct {
	raftTransport
	answers *answers
}

// AppendEntries implements raft.Transport. Heartbeats, which VerifyLeader sends
// at once, come this way too, so that a member that is well is heard of five to
// ten times per Config.Heartbeat.
func (t *watchedTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	sent := t.answers.begin()
	if err := t.raftTransport.AppendEntries(id, target, args, resp); err != nil {
		return err
	}
	t.answers.note(id, args.Term, sent, resp)
	if resp.Success && args.PrevLogEntry > 0 {
		t.answers.replicated(id)
	}
	return nil
}

// persistentTransport repeats a replication request until the member answers. Raft's own
// backoff grows to 10 s and cannot be configured, so a member that had been down for a
// while would wait that long for the log.
type persistentTransport struct {
	raftTransport
	m *Member
}

// AppendEntries implements raft.Transport. Raft tolerates a request that arrives twice.
func (t persistentTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	m, heartbeat := t.m, args.PrevLogEntry == 0 && len(args.Entries) == 0
	wanted := func() bool {
		return m.leads() && m.raft.CurrentTerm() == args.Term &&
			slices.ContainsFunc(m.servers(), func(s raft.Server) bool { return s.ID == id })
	}
	pauses := retry.Backoff{Min: retryMin, Max: m.config.Heartbeat}
	for n := 0; ; n++ {
		err := t.raftTransport.AppendEntries(id, target, args, resp)
		if err == nil || heartbeat || retry.Sleep(m.life, pauses.Delay(n)) != nil || !wanted() {
			return err
		}
	}
}
