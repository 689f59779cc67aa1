package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment/checked"
)

// ErrReadOnly refuses a proposal at a read-only member.
var ErrReadOnly = errors.New("this instance is read-only")

const (
	// readOnlyName is the default name of a read-only member. The metadata never have it.
	readOnlyName = "reader"

	// pollEvery is the pause between two looks for the next record.
	pollEvery = time.Second
	// confirmEvery is how often such a look includes a listing, which costs as much as twelve reads.
	// Without that, a record that is collected or lost between two looks would hide all later ones.
	confirmEvery = 15 * time.Second
)

// readOnlyBackend follows the log that a stateless node writes to the bucket. It never leads.
type readOnlyBackend struct {
	bucketBackend
	follower *metalog.Follower // set before ready is closed
}

func (b *readOnlyBackend) submit([]byte) (index uint64, _ response, _ error) {
	return 0, response{}, ErrReadOnly
}

func (b *readOnlyBackend) confirm(context.Context) (term uint64, err error) { return 0, ErrReadOnly }

func (b *readOnlyBackend) leads() bool { return false }

func (b *readOnlyBackend) lastUrgent() uint64 { return b.machine.lastUrgent() }

// start loads the metadata of a stateless node, and begins to follow them.
func (b *readOnlyBackend) start(ctx context.Context, checkIncarnation func(context.Context) error) error {
	mode, err := readBucketMode(ctx, b.config.Bucket)
	if err != nil {
		return err
	}
	if mode.cluster.IsZero() {
		return errNoWriterYet(fragment.ClusterKey)
	}
	if !mode.stateless {
		return &ModeError{BucketURL: b.config.BucketURL}
	}
	loaded := time.Now()
	state, err := metalog.Load(ctx, b.config.Bucket, nil)
	if err != nil {
		return err
	}
	if state.Cluster().Incarnation > mode.incarnation { // a recovery may have run in between
		if mode, err = readBucketMode(ctx, b.config.Bucket); err != nil {
			return err
		}
	}
	if err := mode.admits(state, b.config.BucketURL); err != nil {
		return err
	}
	if metalog.NodeOf(state) == nil {
		return errNoWriterYet(metalog.Prefix)
	}
	name := cmp.Or(b.config.Name, readOnlyName)
	b.me = self{Name: name, Identity: newIdentity(name), Cluster: mode.cluster.String(), cluster: mode.cluster}
	b.boot = boot{}.next()
	b.follower = metalog.NewFollower(b.config.Bucket, recordMachine{b.core}, state, loaded, checkIncarnation)
	recordMachine{b.core}.Replace(state)
	// The metadata may end in the fence of a recovery that began after the mode was read.
	if err := checkIncarnation(ctx); err != nil {
		return err
	}
	close(b.ready)
	b.spawn(b.followRecords)
	return nil
}

func errNoWriterYet(key string) error {
	return fmt.Errorf("a read-only instance has nothing to follow: check the URL, or start the stateless node first: %s: %w", key, fs.ErrNotExist)
}

// Following says how current the metadata of a read-only member are. It is the zero value for any other.
func (m *Member) Following() metalog.Progress {
	b, ok := m.backend.(*readOnlyBackend)
	if !ok {
		return metalog.Progress{}
	}
	return b.follower.Progress()
}

// errReplaced ends a read-only member whose bucket no longer has the history that it has followed.
var errReplaced = errors.New("the content of the bucket was replaced, for example by an older copy, so this read-only instance may have shown entries that are gone: start it again")

// catchUp brings a read-only member up to date, and makes it fail if the bucket was replaced.
// The keys of records and fragments are then given out again, but those of boots tell.
func (b *readOnlyBackend) catchUp(ctx context.Context) error {
	var node fsm.Node
	wrote := false
	b.machine.view(func(s *fsm.State) {
		node = *metalog.NodeOf(s)
		c, ok := s.Chain(s.HighestEpoch())
		wrote = ok && c.Node == node.Identity && c.Boot == node.Boot
	})
	var own checked.BootRecord
	var hasOwn, hasNext bool
	g, reading := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		hasOwn, err = readJSON(reading, b.config.Bucket, fragment.BootKey(node.Identity, node.Boot), &own)
		return err
	})
	g.Go(func() (err error) {
		hasNext, err = readJSON(reading, b.config.Bucket, fragment.BootKey(node.Identity, node.Boot+1), new(checked.BootRecord))
		return err
	})
	g.Go(func() error { return b.follower.Confirm(reading) })
	err := g.Wait()
	if err == nil && hasNext && b.followedBoot() == node.Boot { // its fence precedes that object, but may be newer than the look
		err = b.follower.Confirm(ctx)
	}
	if err != nil {
		return err
	}
	lacksOwn := wrote && !hasOwn // a boot creates its object before its first chain
	otherBoot := hasOwn && own.Nonce != node.Nonce.String()
	missedFence := hasNext && b.followedBoot() == node.Boot
	if lacksOwn || otherBoot || missedFence {
		b.fail(errReplaced)
	}
	return b.failure()
}

func (b *readOnlyBackend) followedBoot() (boot uint64) {
	b.machine.view(func(s *fsm.State) { boot = metalog.NodeOf(s).Boot })
	return boot
}

// followRecords keeps a read-only member's metadata current, until it closes or fails.
func (b *readOnlyBackend) followRecords() {
	failing := false
	for retry.Sleep(b.life, pollEvery) == nil && b.failure() == nil {
		look := b.follower.Poll
		if time.Since(b.follower.Progress().Confirmed) >= confirmEvery {
			look = b.catchUp
		}
		err := look(b.life)
		if err != nil && !failing && b.usableNow() == nil {
			b.logger.Warn("this instance cannot follow the metadata in the bucket", "err", err)
		}
		failing = err != nil
	}
}
