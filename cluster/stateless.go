package cluster

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/retry"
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
	}
	c.FreeSpace = nil
	return nil
}

// statelessBackend writes the log to the bucket. It leads until a newer instance fences it.
type statelessBackend struct {
	bucketBackend
	owner       *metalog.Owner            // set before ready is closed
	lastConfirm atomic.Pointer[time.Time] // see LastConfirm
}

// openStateless fences the instance that has the bucket, and continues as the next boot of its node.
func (m *Member) openStateless(ctx context.Context, b *statelessBackend) error {
	ends, err := b.start(ctx)
	if err != nil {
		return err
	}
	m.spawn(func() { b.watchLeadership(m.notifyLeadership) })
	m.startLeases()
	m.spawn(b.watchStopRequests)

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

// start takes the log over, and loads the state machine.
func (b *statelessBackend) start(ctx context.Context) (*chainEnds, error) {
	b.boot = boot{}.next()
	if err := b.checkRegistration(); err != nil {
		return nil, err
	}
	state, ends, err := b.takeOver(ctx)
	if err != nil {
		return nil, err
	}
	node := metalog.NodeOf(state)
	b.me = self{Name: node.Name, Identity: node.Identity, Cluster: state.Cluster().ID.String(), cluster: state.Cluster().ID}
	b.boot.Number = node.Boot
	b.boot.Process = b.config.process(nil)
	b.startIndex = state.AppliedIndex() - 1
	b.owner = metalog.NewOwner(b.config.Bucket, recordMachine{b.core}, b.boot.nonce, state, b.config.Budget)
	recordMachine{b.core}.Replace(state)
	close(b.ready)
	return ends, nil
}

// checkRegistration refuses what the state machine would refuse only after the fence has ended a working instance.
func (b *statelessBackend) checkRegistration() error {
	trial := fsm.New()
	for i, c := range b.claimAfter(trial, fragment.ClusterID{1}).Commands {
		r, err := trial.Apply(uint64(i+1), c)
		if err := errors.Join(err, r.Err); err != nil {
			return err
		}
	}
	return nil
}

// takeOver puts this boot's fence into the log, and returns the metadata with it.
func (b *statelessBackend) takeOver(ctx context.Context) (*fsm.State, *chainEnds, error) {
	bucket := b.config.Bucket
	var ends *chainEnds
	var mode bucketMode
	var modeErr error
	var reading sync.WaitGroup
	reading.Go(func() { mode, modeErr = readBucketMode(ctx, bucket) })
	defer reading.Wait()
	state, err := metalog.Fence(ctx, bucket, b.boot.nonce, func(s *fsm.State) (_ metalog.Claim, err error) {
		reading.Wait()
		if modeErr != nil {
			return metalog.Claim{}, modeErr
		}
		switch {
		case mode.cluster.IsZero() && s.AppliedIndex() == 0:
			if b.config.BeforeTakeover != nil { // a refused start leaves the bucket empty
				err = b.config.BeforeTakeover(ctx, s)
			}
			if err == nil {
				mode, err = foundStateless(ctx, bucket)
			}
		case mode.admits(s, b.config.BucketURL) != nil: // the metadata may be newer than what was read beside them
			mode, err = readBucketMode(ctx, bucket)
		}
		if err == nil {
			err = mode.admits(s, b.config.BucketURL)
		}
		if err == nil && b.config.BeforeTakeover != nil {
			err = b.config.BeforeTakeover(ctx, s)
		}
		if err == nil && ends == nil {
			ends, err = findChainEnds(ctx, bucket, s)
		}
		if err != nil {
			return metalog.Claim{}, err
		}
		claim := b.claimAfter(s, mode.cluster)
		claim.Behind = ends.aheadOf(s)
		return claim, nil
	})
	reading.Wait()
	if err != nil && !mode.cluster.IsZero() && !mode.stateless { // that explains any trouble with its checkpoints
		return nil, nil, &ModeError{BucketURL: b.config.BucketURL}
	}
	return state, ends, err
}

// claimAfter returns the commands that make this start the next boot of the node in s.
func (b *statelessBackend) claimAfter(s *fsm.State, cluster fragment.ClusterID) metalog.Claim {
	var commands []*fsmpb.Command
	if s.Cluster().ID.IsZero() {
		commands = append(commands, b.config.initCluster(cluster))
	}
	last := metalog.NodeOf(s)
	if last == nil {
		name := cmp.Or(b.config.Name, nameDefault)
		last = &fsm.Node{Name: name, Identity: newIdentity(name)}
	}
	n := b.config.Info
	n.Identity = last.Identity
	n.Name = cmp.Or(b.config.Name, last.Name)
	n.Boot = last.Boot + 1
	n.Nonce = b.boot.nonce
	n.Feature = fsm.FeatureLevel
	n.Removed = false
	return metalog.Claim{Cluster: cluster, Commands: append(commands, fsm.NewRegisterBoot(n))}
}

func (b *statelessBackend) submit(command []byte) (index uint64, _ response, _ error) {
	o := b.owner.Propose(b.life, command)
	if o.Err == nil {
		return o.Index, response{result: o.Result}, nil
	}
	if b.life.Err() == nil {
		b.fail(o.Err)
	}
	return 0, response{}, &UncertainError{Err: o.Err}
}

func (b *statelessBackend) confirm(ctx context.Context) (term uint64, err error) {
	began := time.Now()
	b.lastConfirm.Store(&began)
	return b.boot.Number, b.failIfSuperseded(b.owner.Confirm(ctx))
}

func (b *statelessBackend) leads() bool { return b.started() }

// lastUrgent includes the urgent changes, although their records are in the bucket. Nothing shows
// that the last records are lost, and a checkpoint makes that harmless.
func (b *statelessBackend) lastUrgent() uint64 {
	return max(b.owner.CheckpointDue(), b.machine.lastUrgent())
}

// watchLeadership calls changed now, and when the member ends. Its leadership lasts that long.
func (b *statelessBackend) watchLeadership(changed func()) {
	changed()
	select {
	case <-b.failed:
	case <-b.closing:
	}
	changed()
}

// failIfSuperseded passes on the result of a look at the log.
func (b *statelessBackend) failIfSuperseded(err error) error {
	if !errors.Is(err, ErrSuperseded) {
		return err
	}
	b.fail(err)
	return b.failure()
}

// LastConfirm returns when a stateless member last began to look for a successor; zero if it has not. It is for package node.
func LastConfirm(m *Member) time.Time {
	b, ok := m.backend.(*statelessBackend)
	if !ok {
		return time.Time{}
	}
	if t := b.lastConfirm.Load(); t != nil {
		return *t
	}
	return time.Time{}
}

// watchStopRequests lets a starting instance in while this one commits without a pause.
func (b *statelessBackend) watchStopRequests() {
	for {
		select {
		case <-b.committed:
		case <-b.failed:
			return
		case <-b.closing:
			return
		}
		if retry.Sleep(b.life, stopRequestEvery) != nil {
			return
		}
		if err := b.failIfSuperseded(b.owner.CheckStopRequest(b.life)); err != nil {
			b.logger.Debug("look for a stop request", "err", err)
		}
	}
}
