package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/storage/metalog"
)

// ErrSuperseded is why a stateless member fails when a newer one has taken over its bucket.
var ErrSuperseded = metalog.ErrSuperseded

// stopRequestEvery is how often a stateless member that commits looks for a stop request.
const stopRequestEvery = 250 * time.Millisecond

// inBucket reports whether the metadata are in the bucket, so that the member has no Raft.
func (c *Config) inBucket() bool { return c.Stateless || c.ReadOnly }

func (c *Config) validateStateless() error {
	switch {
	case !c.inBucket():
		return nil
	case c.Dir != "":
		return &fsm.InvalidError{Field: "config: dir", Reason: "is set, but a stateless or read-only member has no data directory"}
	case c.networked():
		return &fsm.InvalidError{Field: "config: listen", Reason: "is set, but a stateless or read-only member is not one of several"}
	case c.FoundingLevel != 0 && c.FoundingLevel < metalog.Level:
		return &fsm.LevelError{Need: metalog.Level, Have: c.FoundingLevel}
	}
	c.FreeSpace = nil
	return nil
}

// openStateless fences the instance that has the bucket, and continues as the next boot of its node.
func (m *Member) openStateless(ctx context.Context) error {
	m.boot = boot{}.next()
	if err := m.checkRegistration(); err != nil {
		return err
	}
	state, ends, err := m.takeOver(ctx)
	if err != nil {
		return err
	}
	node := metalog.NodeOf(state)
	m.me = self{Name: node.Name, Identity: node.Identity, Cluster: state.Cluster().ID.String(), cluster: state.Cluster().ID}
	m.boot.Number = node.Boot
	m.boot.Process = m.process()
	m.startIndex = state.AppliedIndex() - 1
	m.owner = metalog.NewOwner(m.config.Bucket, recordMachine{m}, m.boot.nonce, state)
	recordMachine{m}.Replace(state)
	close(m.ready)
	m.startLeases()
	m.spawn(m.watchStopRequests)

	// A recovery claims its incarnation and then fences the log. So either this check sees the
	// claim, or the recovery's fence comes after this one. Until then nothing may be acknowledged.
	g, checking := errgroup.WithContext(ctx)
	g.Go(func() error { return m.CheckIncarnation(checking) })
	g.Go(func() error { return m.checkEpochs(checking) })
	g.Go(func() error { return createBoot(checking, m.config, m.me, m.boot) })
	for epoch, durable := range ends.durable { // that spares the sealer the search
		g.Go(func() error {
			_, err := m.Propose(checking, fsm.NewBeginSeal(epoch, durable, m.me.Identity))
			return err
		})
	}
	return g.Wait()
}

// checkRegistration refuses what the state machine would refuse only after the fence has ended a working instance.
func (m *Member) checkRegistration() error {
	trial := fsm.New()
	for i, c := range m.claimAfter(trial, fragment.ClusterID{1}).Commands {
		r, err := trial.Apply(uint64(i+1), c)
		if err := errors.Join(err, r.Err); err != nil {
			return err
		}
	}
	return nil
}

// takeOver puts this boot's fence into the log, and returns the metadata with it.
func (m *Member) takeOver(ctx context.Context) (*fsm.State, *chainEnds, error) {
	bucket := m.config.Bucket
	var ends *chainEnds
	var mode bucketMode
	var modeErr error
	var reading sync.WaitGroup
	reading.Go(func() { mode, modeErr = readBucketMode(ctx, bucket) })
	defer reading.Wait()
	state, err := metalog.Fence(ctx, bucket, m.boot.nonce, func(s *fsm.State) (_ metalog.Claim, err error) {
		reading.Wait()
		if modeErr != nil {
			return metalog.Claim{}, modeErr
		}
		switch {
		case mode.cluster.IsZero() && s.AppliedIndex() == 0:
			mode, err = foundStateless(ctx, bucket)
		case mode.admits(s, m.config.BucketURL) != nil: // the metadata may be newer than what was read beside them
			mode, err = readBucketMode(ctx, bucket)
		}
		if err == nil {
			err = mode.admits(s, m.config.BucketURL)
		}
		if err == nil && ends == nil {
			ends, err = findChainEnds(ctx, bucket, s)
		}
		if err != nil {
			return metalog.Claim{}, err
		}
		claim := m.claimAfter(s, mode.cluster)
		claim.Behind = ends.aheadOf(s)
		return claim, nil
	})
	reading.Wait()
	if err != nil && !mode.cluster.IsZero() && !mode.stateless { // that explains any trouble with its checkpoints
		return nil, nil, &ModeError{BucketURL: m.config.BucketURL}
	}
	return state, ends, err
}

// claimAfter returns the commands that make this start the next boot of the node in s.
func (m *Member) claimAfter(s *fsm.State, cluster fragment.ClusterID) metalog.Claim {
	var commands []*fsmpb.Command
	if s.Cluster().ID.IsZero() {
		commands = append(commands, m.config.initCluster(cluster))
	}
	last := metalog.NodeOf(s)
	if last == nil {
		name := cmp.Or(m.config.Name, nameDefault)
		last = &fsm.Node{Name: name, Identity: newIdentity(name)}
	}
	n := m.config.Info
	n.Identity = last.Identity
	n.Name = cmp.Or(m.config.Name, last.Name)
	n.Boot = last.Boot + 1
	n.Nonce = m.boot.nonce
	n.Feature = fsm.FeatureLevel
	n.Removed = false
	return metalog.Claim{Cluster: cluster, Commands: append(commands, fsm.NewRegisterBoot(n))}
}

// submitToBucket is submit for a stateless member.
func (m *Member) submitToBucket(command []byte) (index uint64, _ response, _ error) {
	o := m.owner.Propose(m.life, command)
	if o.Err == nil {
		return o.Index, response{result: o.Result}, nil
	}
	if m.life.Err() == nil {
		m.fail(o.Err)
	}
	return 0, response{}, &UncertainError{Err: o.Err}
}

// failIfSuperseded passes on the result of a look at the log.
func (m *Member) failIfSuperseded(err error) error {
	if !errors.Is(err, ErrSuperseded) {
		return err
	}
	m.fail(err)
	return m.Err()
}

// LastConfirm returns when a stateless member last began to look for a successor; zero if it has not. It is for package node.
func LastConfirm(m *Member) time.Time {
	if t := m.lastConfirm.Load(); t != nil {
		return *t
	}
	return time.Time{}
}

// watchStopRequests lets a starting instance in while this one commits without a pause.
func (m *Member) watchStopRequests() {
	for {
		select {
		case <-m.committed:
		case <-m.failed:
			return
		case <-m.closing:
			return
		}
		if retry.Sleep(m.life, stopRequestEvery) != nil {
			return
		}
		if err := m.failIfSuperseded(m.owner.CheckStopRequest(m.life)); err != nil {
			m.logger.Debug("look for a stop request", "err", err)
		}
	}
}

// statelessNode returns the identity of the node that writes the bucket.
func (m *Member) statelessNode() (identity string) {
	m.View(func(s *fsm.State) {
		if n := metalog.NodeOf(s); n != nil {
			identity = n.Identity
		}
	})
	return identity
}

// recordMachine adapts a member's state machine to metalog.Machine.
type recordMachine struct{ m *Member }

func (r recordMachine) Apply(record *metalog.Record) []metalog.Outcome {
	entries := make([]*raft.Log, len(record.Commands))
	for i, c := range record.Commands {
		entries[i] = &raft.Log{Index: record.ID.Index + uint64(i), Type: raft.LogCommand, Data: wrapEnvelope(c)}
	}
	outcomes := make([]metalog.Outcome, len(entries))
	for i, applied := range r.m.machine.ApplyBatch(entries) {
		response := applied.(response)
		outcomes[i] = metalog.Outcome{Index: entries[i].Index, Result: response.result}
		if response.err != nil {
			outcomes[i].Err = fmt.Errorf("%s: %w", metalog.Key(record.ID), response.err)
		}
	}
	return outcomes
}

func (r recordMachine) Replace(s *fsm.State) {
	if !r.m.config.PackExtents {
		s = s.Unpacked()
	}
	r.m.machine.replace(s)
}
