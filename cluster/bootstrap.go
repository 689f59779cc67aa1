package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/gossip"
	"github.com/wpd-io/wpd/cluster/raftlog"
	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/cluster/raftstream"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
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

// openRaft takes the steps that the package comment lists.
func (m *Member) openRaft(ctx context.Context) error {
	g := m.group
	if err := g.openDisk(); err != nil {
		return err
	}
	var reach func(context.Context) []string
	if m.prober != nil {
		reach = m.prober.reachedVoters
	}
	if err := g.openNetwork(reach); err != nil {
		return err
	}
	if m.config.networked() {
		m.gossiped = g.gossipedGRPC
	}
	if err := g.claim(ctx); err != nil {
		return err
	}
	if err := g.startRaft(); err != nil {
		return err
	}
	m.spawn(func() { g.watchLeadership(m.notifyLeadership) })
	m.startLeases()
	if m.config.networked() {
		m.View(g.roster.refresh)
		if m.config.Serve != nil {
			m.config.Serve(m)
		}
		g.streams.Start()
	}
	if n := len(g.servers()); !m.config.networked() && n > 1 {
		return &GroupError{Dir: m.config.Dir, Members: n}
	}
	if err := m.awaitMembership(ctx); err != nil {
		return err
	}
	err := m.register(ctx)
	if errs.Has[*OverError](err) { // a conversion explains that better than a recovery
		return cmp.Or(g.refuseStatelessBucket(ctx), err)
	}
	return err
}

// openDisk locks the data directory, opens Raft's stores, and loads the node's identity and
// last boot.
func (g *raftBackend) openDisk() (err error) {
	if g.config.Dir == "" {
		g.stores = raftstore.InMemory()
	} else {
		if g.dir, err = openDataDir(g.config.Dir); err != nil {
			return err
		}
		if g.stores, err = openStores(g.dir, g.config.NoSync, raftlog.New(g.logger)); err != nil {
			return err
		}
	}
	if g.config.wrap != nil {
		g.config.wrap(g.stores)
	}
	return raftstore.Guard(func() error {
		if err := checkRecovered(g.stores.Stable, g.config.Dir); err != nil {
			return err
		}
		g.me, err = loadSelf(g.stores.Stable, g.config)
		if err != nil {
			return err
		}
		g.boot, err = loadBoot(g.stores.Stable, g.config.Dir)
		return err
	})
}

// openNetwork binds the Raft and gossip addresses. They are not announced yet, and incoming
// connections wait until Raft has started. reach is raftstream.Config.Reach.
func (g *raftBackend) openNetwork(reach func(context.Context) []string) (err error) {
	if !g.config.networked() {
		return nil
	}
	l, err := g.config.Network.Listen(g.config.Listen)
	if err != nil {
		return fmt.Errorf("listen for raft at %s: %w", g.config.Listen, err)
	}
	at, err := gossip.Advertised(g.config.Advertise, l.Addr())
	if err != nil {
		return errors.Join(fmt.Errorf("listen for raft: %w", err), l.Close())
	}
	g.verifier = newPeerVerifier(g)
	g.streams = raftstream.New(raftstream.Config{
		Listener: g.config.Security.listener(l), Dial: g.config.Security.dialer(g.config.Network.Dial),
		Addr:     raftstream.Addr{Identity: g.me.Identity, HostPort: at},
		Verifier: g.verifier, Logger: g.config.Logger, OnRefuse: g.metrics.refused.Inc, Reach: reach,
	})
	g.gossip, err = gossip.Open(gossip.Config{
		Network: g.config.Network, Listen: g.config.GossipListen, Advertise: g.config.GossipAdvertise,
		Join: g.config.Join, Heartbeat: g.config.Heartbeat, Logger: g.config.Logger, Encryption: g.config.Security.gossip(),
	})
	return err
}

// claim checks that the bucket belongs to this node's cluster, and claims a boot number in it.
// It runs before Raft starts, because a copied data directory must never vote.
func (g *raftBackend) claim(ctx context.Context) error {
	fresh, err := g.stores.Empty()
	if err == nil {
		g.startIndex, err = g.stores.LastIndex()
	}
	if err != nil {
		return fmt.Errorf("look at raft's store: %w", err)
	}
	if fresh {
		if err := g.refuseStatelessBucket(ctx); err != nil {
			return err
		}
		if err := refuseLostCluster(ctx, g.config); err != nil {
			return err
		}
	}
	switch {
	case fresh && g.config.networked():
		g.founders, err = g.form(ctx)
	case fresh:
		g.founders, err = g.foundAlone(ctx)
	default:
		err = g.checkBucketFits(ctx)
	}
	if err != nil {
		return err
	}
	if g.me.BucketURL != g.config.BucketURL {
		g.me.BucketURL = g.config.BucketURL
		if err := setJSON(g.stores.Stable, keySelf, g.me); err != nil {
			return err
		}
	}
	return g.claimBoot(ctx)
}

// checkBucketFits checks the bucket of a data directory that is not new.
func (g *raftBackend) checkBucketFits(ctx context.Context) error {
	var behind error
	var checking sync.WaitGroup
	checking.Go(func() { behind = g.checkInterimAlone(ctx) })
	err := claimBucket(ctx, g.config, g.me, false)
	checking.Wait()
	return cmp.Or(err, behind)
}

// checkInterimAlone refuses a single node whose Raft log ends before an interim checkpoint, as it does if the
// disk has damaged its last write. Member.checkInterim alone would refuse only once: each start adds entries.
func (g *raftBackend) checkInterimAlone(ctx context.Context) error {
	if g.config.networked() {
		return nil
	}
	mark := recoveryMark{Incarnation: 1}
	if _, err := getJSON(g.stores.Stable, keyRecovery, &mark); err != nil {
		return err
	}
	all, err := checkpoint.List(ctx, checkpoint.Interim(g.config.Bucket))
	if err != nil || len(all) == 0 {
		return err
	}
	newest := all[len(all)-1]
	if newest.Incarnation != mark.Incarnation || newest.Index <= g.startIndex {
		return nil
	}
	return &RolledBackError{What: "raft index", Where: checkpoint.InterimPrefix + newest.Key(), Found: newest.Index, Have: g.startIndex}
}

// foundAlone creates a single-node cluster without a network. It refuses a data directory that
// has already begun to join or found a larger cluster.
func (g *raftBackend) foundAlone(ctx context.Context) ([]checked.Founder, error) {
	me := []checked.Founder{{Identity: g.me.Identity}}
	if g.me.Joined {
		return nil, &GroupError{Dir: g.config.Dir}
	}
	if err := claimBucket(ctx, g.config, g.me, true); err != nil {
		return nil, err
	}
	there, err := readClusterObject(ctx, g.config.Bucket)
	if err == nil && len(there.Founders) > 1 {
		err = &GroupError{Dir: g.config.Dir, Members: len(there.Founders)}
	}
	return me, err
}

// claimBoot increments the boot number and creates its object in the bucket. If the previous
// start did not claim its number, that claim is repeated first. So a copied data directory
// fails at the same number on every start, instead of moving on to a free one.
func (g *raftBackend) claimBoot(ctx context.Context) (err error) {
	if g.boot.Number > 0 && !g.boot.Claimed {
		if err := createBoot(ctx, g.config, g.me, g.boot); err != nil {
			return err
		}
	}
	if g.boot, err = g.boot.increment(g.stores.Stable, g.config.process(g.dir)); err != nil {
		return err
	}
	if err := createBoot(ctx, g.config, g.me, g.boot); err != nil {
		return err
	}
	if err := checkBoots(ctx, g.config, g.me, g.boot); err != nil {
		return err
	}
	g.boot.Claimed = true
	return setJSON(g.stores.Stable, keyBoot, g.boot)
}

// startRaft starts Raft. A founder first bootstraps it, unless that was done before.
func (g *raftBackend) startRaft() error {
	conf := g.raftConfig()
	g.openTransport()
	watched := raftstore.NewFailStop(g.stores, g.writeInDir, g.logBusy.begin, g.fail, g.closing)
	if err := raftstore.Guard(func() error { return g.bootstrap(conf) }); err != nil {
		return fmt.Errorf("bootstrap raft: %w", err)
	}
	err := g.newRaft(conf, watched)
	// An unreadable snapshot fails the member even if Raft has fallen back to an older one.
	if failed := g.failure(); failed != nil {
		err = failed
	}
	if err != nil {
		if _, ok := errors.AsType[*fsm.CorruptError](err); ok {
			err = &DataDirError{Dir: g.config.Dir, Reason: "has a damaged snapshot", Err: err}
		}
		return fmt.Errorf("start raft: %w", err)
	}
	close(g.ready)
	return nil
}

// newRaft creates the Raft instance. It does so in a goroutine, because after a store failure
// raft.NewRaft blocks until the member closes.
func (g *raftBackend) newRaft(conf *raft.Config, watched *raftstore.FailStop) error {
	done := make(chan error, 1)
	started := g.spawn(func() {
		done <- raftstore.Guard(func() (err error) {
			snaps, err := raftstore.Superseding(g.stores.Snapshots, watched, g.covered.raise)
			if err != nil {
				return err
			}
			machine := &pacedMachine{watchedMachine: watchedMachine{g.machine, &g.workBusy}, g: g}
			g.raft, err = raft.NewRaft(conf, machine, watched, watched, snaps, newQuietTransport(persistentTransport{g.followers.watch(g.transport), g}, g))
			return err
		})
	})
	if !started {
		return ErrClosed
	}
	select {
	case err := <-done:
		return err
	case <-g.failed:
		return g.failure()
	}
}

// openTransport creates Raft's transport.
func (g *raftBackend) openTransport() {
	if !g.config.networked() {
		_, g.transport = raft.NewInmemTransport(raft.ServerAddress(g.me.Identity))
		return
	}
	g.config.Peers.Introduce(g.me.cluster, g.me.Identity)
	in := newInbox(g, newGroupTransport(g, g.streams))
	g.transport = in
	g.spawn(in.run)
}

func (g *raftBackend) raftConfig() *raft.Config {
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(g.me.Identity)
	conf.HeartbeatTimeout = heartbeatTimeout
	conf.ElectionTimeout = electionTimeout
	conf.LeaderLeaseTimeout = leaderLeaseTimeout
	if g.config.networked() {
		conf.HeartbeatTimeout = g.config.Heartbeat
		conf.ElectionTimeout = g.config.Heartbeat
		conf.LeaderLeaseTimeout = g.config.Heartbeat
		conf.CommitTimeout = g.config.Heartbeat / 12 // Raft's default of 50 ms at the default heartbeat
	}
	// Raft must keep running on a removed member, which then fails with a *RemovedError.
	conf.ShutdownOnRemove = false
	conf.BatchApplyCh = true
	// A restart replays the log since the last snapshot, so snapshots are checked for often.
	// One is made only after thousands of commands: see pacedMachine.
	conf.SnapshotInterval = snapshotInterval
	if n := g.config.SnapshotEntries; n > 0 {
		conf.SnapshotThreshold, conf.TrailingLogs = n, n
	}
	conf.NoLegacyTelemetry = true
	conf.Logger = raftlog.New(g.logger)
	return conf
}

// bootstrap writes Raft's first configuration, if this node is a founder and Raft has none.
// All founders write the same one.
func (g *raftBackend) bootstrap(conf *raft.Config) error {
	empty, err := g.stores.Empty()
	if err != nil || !empty || len(g.founders) == 0 {
		return err
	}
	// A bootstrap that crashed halfway has set only the term, which Raft would take for
	// existing state. Resetting the term is safe, because the node has never voted.
	if err := g.stores.Stable.SetUint64(raftstore.KeyTerm, 0); err != nil {
		return err
	}
	var first raft.Configuration
	for _, f := range g.founders {
		s := raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(f.Identity), Address: raft.ServerAddress(f.Identity)}
		if f.Raft != "" {
			s.Address = raftstream.Addr{Identity: f.Identity, HostPort: f.Raft}.Server()
		}
		first.Servers = append(first.Servers, s)
	}
	return raft.BootstrapCluster(conf, g.stores.Logs, g.stores.Stable, g.stores.Snapshots, g.transport, first)
}
