package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/internal/gossip"
	"github.com/wpd-io/wpd/cluster/internal/raftlog"
	"github.com/wpd-io/wpd/cluster/internal/raftstore"
	"github.com/wpd-io/wpd/cluster/internal/raftstream"
	"github.com/wpd-io/wpd/fsm"
)

// Timings of a single node without a network. It waits for no votes, so an election ends as
// soon as it begins. Shorter timeouts would only wake an idle leader more often.
const (
	heartbeatTimeout   = 50 * time.Millisecond // an election begins after one to two of these
	electionTimeout    = 50 * time.Millisecond
	leaderLeaseTimeout = 50 * time.Millisecond
)

// snapshotInterval is how often Raft checks whether enough entries have accumulated for a
// snapshot. Raft adds a random delay of up to the same length.
const snapshotInterval = 10 * time.Second

// openDisk locks the data directory, opens Raft's stores, and loads the node's identity and
// last boot.
func (m *Member) openDisk() (err error) {
	if m.config.Dir == "" {
		m.stores = raftstore.InMemory()
	} else {
		if m.dir, err = openDataDir(m.config.Dir); err != nil {
			return err
		}
		if m.stores, err = openStores(m.dir, m.config.NoSync, raftlog.New(m.logger)); err != nil {
			return err
		}
	}
	if m.config.wrap != nil {
		m.config.wrap(m.stores)
	}
	return raftstore.Guard(func() error {
		if err := checkRecovered(m.stores.Stable, m.config.Dir); err != nil {
			return err
		}
		m.me, err = loadSelf(m.stores.Stable, m.config)
		if err != nil {
			return err
		}
		m.boot, err = loadBoot(m.stores.Stable, m.config.Dir)
		return err
	})
}

// openNetwork binds the Raft and gossip addresses. They are not announced yet, and incoming
// connections wait until Raft has started.
func (m *Member) openNetwork() (err error) {
	if !m.config.networked() {
		return nil
	}
	l, err := m.config.Network.Listen(m.config.Listen)
	if err != nil {
		return fmt.Errorf("listen for raft at %s: %w", m.config.Listen, err)
	}
	at, err := gossip.Advertised(m.config.Advertise, l.Addr())
	if err != nil {
		return errors.Join(fmt.Errorf("listen for raft: %w", err), l.Close())
	}
	m.verifier = newPeerVerifier(m)
	var reach func(context.Context) []string
	if m.prober != nil {
		reach = m.prober.reachedVoters
	}
	m.streams = raftstream.New(raftstream.Config{
		Listener: m.config.Security.listener(l), Dial: m.config.Security.dialer(m.config.Network.Dial),
		Addr:     raftstream.Addr{Identity: m.me.Identity, HostPort: at},
		Verifier: m.verifier, Logger: m.config.Logger, OnRefuse: m.metrics.refused.Inc, Reach: reach,
	})
	m.gossiped = func(identity string) string {
		n, _ := m.gossip.Node(identity)
		return n.GRPC
	}
	m.gossip, err = gossip.Open(gossip.Config{
		Network: m.config.Network, Listen: m.config.GossipListen, Advertise: m.config.GossipAdvertise,
		Join: m.config.Join, Heartbeat: m.config.Heartbeat, Logger: m.config.Logger, Encryption: m.config.Security.gossip(),
	})
	return err
}

// claim checks that the bucket belongs to this node's cluster, and claims a boot number in it.
// It runs before Raft starts, because a copied data directory must never vote.
func (m *Member) claim(ctx context.Context) error {
	fresh, err := m.stores.Empty()
	if err == nil {
		m.startIndex, err = m.stores.LastIndex()
	}
	if err != nil {
		return fmt.Errorf("look at raft's store: %w", err)
	}
	if fresh {
		if err := m.refuseStatelessBucket(ctx); err != nil {
			return err
		}
	}
	switch {
	case fresh && m.config.networked():
		m.founders, err = m.form(ctx)
	case fresh:
		m.founders, err = m.foundAlone(ctx)
	default:
		err = claimBucket(ctx, m.config, m.me, false)
	}
	if err != nil {
		return err
	}
	if m.me.BucketURL != m.config.BucketURL {
		m.me.BucketURL = m.config.BucketURL
		if err := setJSON(m.stores.Stable, keySelf, m.me); err != nil {
			return err
		}
	}
	return m.claimBoot(ctx)
}

// foundAlone creates a single-node cluster without a network. It refuses a data directory that
// has already begun to join or found a larger cluster.
func (m *Member) foundAlone(ctx context.Context) ([]founder, error) {
	me := []founder{{Identity: m.me.Identity}}
	if m.me.Joined {
		return nil, &GroupError{Dir: m.config.Dir}
	}
	if err := claimBucket(ctx, m.config, m.me, true); err != nil {
		return nil, err
	}
	there, err := readClusterObject(ctx, m.config.Bucket)
	if err == nil && len(there.Founders) > 1 {
		err = &GroupError{Dir: m.config.Dir, Members: len(there.Founders)}
	}
	return me, err
}

// claimBoot increments the boot number and creates its object in the bucket. If the previous
// start did not claim its number, that claim is repeated first. So a copied data directory
// fails at the same number on every start, instead of moving on to a free one.
func (m *Member) claimBoot(ctx context.Context) (err error) {
	if m.boot.Number > 0 && !m.boot.Claimed {
		if err := createBoot(ctx, m.config, m.me, m.boot); err != nil {
			return err
		}
	}
	if m.boot, err = m.boot.increment(m.stores.Stable, m.process()); err != nil {
		return err
	}
	if err := createBoot(ctx, m.config, m.me, m.boot); err != nil {
		return err
	}
	if err := checkBoots(ctx, m.config, m.me, m.boot); err != nil {
		return err
	}
	m.boot.Claimed = true
	return setJSON(m.stores.Stable, keyBoot, m.boot)
}

// startRaft starts Raft. A founder first bootstraps it, unless that was done before.
func (m *Member) startRaft() error {
	conf := m.raftConfig()
	m.openTransport()
	watched := raftstore.NewFailStop(m.stores, m.config.Write, m.logBusy.begin, m.fail, m.closing)
	if err := raftstore.Guard(func() error { return m.bootstrap(conf) }); err != nil {
		return fmt.Errorf("bootstrap raft: %w", err)
	}
	err := m.newRaft(conf, watched)
	// An unreadable snapshot fails the member even if Raft has fallen back to an older one.
	if failed := m.Err(); failed != nil {
		err = failed
	}
	if err != nil {
		if _, ok := errors.AsType[*fsm.CorruptError](err); ok {
			err = &DataDirError{Dir: m.config.Dir, Reason: "has a damaged snapshot", Err: err}
		}
		return fmt.Errorf("start raft: %w", err)
	}
	close(m.ready)
	m.startLeases()
	if m.config.networked() {
		m.View(m.roster.refresh)
		if m.config.Serve != nil {
			m.config.Serve(m)
		}
		m.streams.Start()
	}
	if n := len(m.servers()); !m.config.networked() && n > 1 {
		return &GroupError{Dir: m.config.Dir, Members: n}
	}
	return nil
}

// newRaft creates the Raft instance. It does so in a goroutine, because after a store failure
// raft.NewRaft blocks until the member closes.
func (m *Member) newRaft(conf *raft.Config, watched *raftstore.FailStop) error {
	done := make(chan error, 1)
	started := m.spawn(func() {
		done <- raftstore.Guard(func() (err error) {
			snaps, err := raftstore.Superseding(m.stores.Snapshots, watched, m.covered.raise)
			if err != nil {
				return err
			}
			m.raft, err = raft.NewRaft(conf, watchedMachine{m.machine, &m.workBusy}, watched, watched, snaps, newQuietTransport(persistentTransport{m.followers.watch(m.transport), m}, m))
			return err
		})
	})
	if !started {
		return ErrClosed
	}
	select {
	case err := <-done:
		return err
	case <-m.failed:
		return m.Err()
	}
}

// openTransport creates Raft's transport.
func (m *Member) openTransport() {
	if !m.config.networked() {
		_, m.transport = raft.NewInmemTransport(raft.ServerAddress(m.me.Identity))
		return
	}
	if p, ok := m.config.Peers.(Introducer); ok {
		p.Introduce(m.me.cluster, m.me.Identity)
	}
	in := newInbox(m, newGroupTransport(m, m.streams))
	m.transport = in
	m.spawn(in.run)
}

func (m *Member) raftConfig() *raft.Config {
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(m.me.Identity)
	conf.HeartbeatTimeout = heartbeatTimeout
	conf.ElectionTimeout = electionTimeout
	conf.LeaderLeaseTimeout = leaderLeaseTimeout
	if m.config.networked() {
		conf.HeartbeatTimeout = m.config.Heartbeat
		conf.ElectionTimeout = m.config.Heartbeat
		conf.LeaderLeaseTimeout = m.config.Heartbeat
		conf.CommitTimeout = m.config.Heartbeat / 12 // Raft's default of 50 ms at the default heartbeat
	}
	// Raft must keep running on a removed member, which then fails with a *RemovedError.
	conf.ShutdownOnRemove = false
	conf.BatchApplyCh = true
	// A restart replays the log since the last snapshot, so snapshots are checked for often.
	// Each takes at most a second, and is made only after thousands of commands.
	conf.SnapshotInterval = snapshotInterval
	if n := m.config.SnapshotEntries; n > 0 {
		conf.SnapshotThreshold, conf.TrailingLogs = n, n
	}
	conf.NoLegacyTelemetry = true
	conf.Logger = raftlog.New(m.logger)
	return conf
}

// bootstrap writes Raft's first configuration, if this node is a founder and Raft has none.
// All founders write the same one.
func (m *Member) bootstrap(conf *raft.Config) error {
	empty, err := m.stores.Empty()
	if err != nil || !empty || len(m.founders) == 0 {
		return err
	}
	// A bootstrap that crashed halfway has set only the term, which Raft would take for
	// existing state. Resetting the term is safe, because the node has never voted.
	if err := m.stores.Stable.SetUint64(raftstore.KeyTerm, 0); err != nil {
		return err
	}
	var first raft.Configuration
	for _, f := range m.founders {
		s := raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(f.Identity), Address: raft.ServerAddress(f.Identity)}
		if f.Raft != "" {
			s.Address = raftstream.Addr{Identity: f.Identity, HostPort: f.Raft}.Server()
		}
		first.Servers = append(first.Servers, s)
	}
	return raft.BootstrapCluster(conf, m.stores.Logs, m.stores.Stable, m.stores.Snapshots, m.transport, first)
}
