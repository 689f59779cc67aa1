package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster/gossip"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/trash"
)

// register records the cluster's id and this boot in the metadata. It then checks that the
// bucket is not ahead of the metadata.
func (m *Member) register(ctx context.Context) error {
	if err := m.initCluster(ctx); err != nil {
		return err
	}
	if err := checkMayRegister(m); err != nil {
		return err
	}
	n := m.config.Info
	n.Identity, n.Name, n.Boot, n.Nonce, n.Feature = m.me.Identity, m.me.Name, m.boot.Number, m.boot.nonce, fsm.FeatureLevel
	n.Removed = false
	if m.config.networked() {
		n.Raft, n.Gossip = m.group.streams.Self().HostPort, m.group.gossip.Addr()
	}
	if err := m.proposeUntilKnown(ctx, fsm.NewRegisterBoot(n)); err != nil {
		if _, ok := errors.AsType[*fsm.RemovedError](err); ok {
			return m.group.removedError()
		}
		if e, ok := errors.AsType[*fsm.NameTakenError](err); ok {
			return &NameTakenError{Name: e.Name, Holder: e.Identity}
		}
		return fmt.Errorf("register boot %d: %w", m.boot.Number, err)
	}
	if m.config.networked() {
		m.group.gossip.Update(func(t *gossip.Meta) { t.Member, t.Boot = true, m.boot.Number })
	}
	return m.checkBucketNotAhead(ctx)
}

// checkBucketNotAhead runs the checks at the same time. Of several failures it returns the first in
// their order, because a later incarnation explains all the others.
func (m *Member) checkBucketNotAhead(ctx context.Context) error {
	checks := []func(context.Context) error{m.checkIncarnation, m.checkEpochs, m.checkInterim, m.checkCheckpoints}
	failures := make([]error, len(checks))
	var wg sync.WaitGroup
	for i, check := range checks {
		wg.Go(func() { failures[i] = check(ctx) })
	}
	wg.Wait()
	return cmp.Or(failures...)
}

// checkInterim refuses metadata that is older than the bucket's interim checkpoints.
func (m *Member) checkInterim(ctx context.Context) error {
	_, err := m.checkNewest(ctx, checkpoint.Interim(m.config.Bucket), checkpoint.InterimPrefix)
	return err
}

// checkCheckpoints refuses metadata that is older than the bucket's checkpoints. With such
// metadata, the node would seal a chain inside a range that was collected.
func (m *Member) checkCheckpoints(ctx context.Context) error {
	all, err := m.checkNewest(ctx, m.config.Bucket, "")
	if err != nil {
		return err
	}
	// Every refused start adds Raft entries, so a node that keeps restarting would eventually
	// pass that check. Restarts do not advance Collection.Changed, so compare that too.
	point, ok := checkpoint.Point(all)
	if !ok || point.Incarnation != m.Incarnation() {
		return nil
	}
	// No change in a checkpoint is later than its index, so a start seldom has to read it.
	if c := m.collection(); max(c.Point, c.Changed) >= point.Index {
		return nil
	}
	recorded, err := checkpoint.Read(ctx, m.config.Bucket, point, m.machine.copyState())
	if errs.Damaged(err) { // replaced since the listing, or damaged: it proves nothing
		return nil
	}
	if err == nil {
		err = m.Confirm(ctx)
	}
	if err != nil {
		return err
	}
	if found, have := recorded.Collection().Changed, m.collection().Changed; found > have {
		return &RolledBackError{What: "a change at raft index", Where: point.Key(), Found: found, Have: have}
	}
	return nil
}

// checkNewest lists the checkpoints of store, whose keys begin with root, and refuses metadata
// that is older than the newest.
func (m *Member) checkNewest(ctx context.Context, store checkpoint.Store, root string) ([]checkpoint.ID, error) {
	all, err := checkpoint.List(ctx, store)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	newest := all[len(all)-1]
	return all, m.CheckRaftIndex(ctx, root+newest.Key(), fragment.Nonce{}, newest.Incarnation, newest.Index)
}

func (m *Member) collection() (c fsm.Collection) {
	m.View(func(s *fsm.State) { c = s.Collection() })
	return c
}

// proposeUntilKnown repeats an idempotent command until its outcome is known.
func (m *Member) proposeUntilKnown(ctx context.Context, c *fsmpb.Command) error {
	for {
		_, err := m.Propose(ctx, c)
		if !errors.Is(err, ErrUncertain) || m.usable(ctx) != nil {
			return err
		}
		select {
		case <-time.After(retryMax):
		case <-m.failed:
		case <-ctx.Done():
		}
	}
}

// initCluster returns once the metadata has the cluster's id. The first leader proposes it.
func (m *Member) initCluster(ctx context.Context) error {
	for {
		_, leads := m.leader()
		changed := m.Changed()
		var there fragment.ClusterID
		m.View(func(s *fsm.State) { there = s.Cluster().ID })
		switch {
		case there == m.me.cluster:
			return nil
		case !there.IsZero():
			return &DataDirError{Dir: m.config.Dir, Reason: "is damaged", Err: &fsm.ClusterError{Have: there, Want: m.me.cluster}}
		case m.leads():
			if err := m.proposeUntilKnown(ctx, m.config.initCluster(m.me.cluster)); err != nil {
				return fmt.Errorf("name the cluster: %w", err)
			}
			continue
		}
		select {
		case <-changed:
		case <-leads:
		case <-m.failed:
			return m.Err()
		case <-ctx.Done():
			return fmt.Errorf("wait for the first leader: %w", context.Cause(ctx))
		}
	}
}

// checkEpochs fails if the bucket has a chain above the highest epoch that the metadata has
// granted. Other members may be granted chains meanwhile, so it catches up with the leader
// before it reports one.
func (m *Member) checkEpochs(ctx context.Context) error {
	for {
		key, found, err := findEpoch(ctx, m.config.Bucket, m.highestEpoch())
		if err != nil || key == "" {
			return err
		}
		if err := m.Confirm(ctx); err != nil {
			return err
		}
		if have := m.highestEpoch(); found > have {
			if err := m.CheckIncarnation(ctx); err != nil { // a recovery may have run meanwhile
				return err
			}
			return &RolledBackError{What: "chain epoch", Where: key, Found: uint64(found), Have: uint64(have)}
		}
	}
}

func (m *Member) highestEpoch() (e fragment.Epoch) {
	m.View(func(s *fsm.State) { e = s.HighestEpoch() })
	return e
}

// initCluster returns the command that founds a cluster.
func (c *Config) initCluster(id fragment.ClusterID) *fsmpb.Command {
	level := cmp.Or(c.FoundingLevel, fsm.FeatureLevel)
	command := fsm.NewInitCluster(id, level)
	if level >= fsm.LevelTrash {
		command.GetInitCluster().TrashWindowMicros = trash.DefaultWindow.Microseconds()
	}
	return command
}
