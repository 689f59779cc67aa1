package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/storage/metalog"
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

// openReadOnly loads the metadata of a stateless node, and begins to follow them.
func (m *Member) openReadOnly(ctx context.Context) error {
	mode, err := readBucketMode(ctx, m.config.Bucket)
	if err != nil {
		return err
	}
	if mode.cluster.IsZero() {
		return errNoWriterYet(fragment.ClusterKey)
	}
	if !mode.stateless {
		return &ModeError{BucketURL: m.config.BucketURL}
	}
	loaded := time.Now()
	state, err := metalog.Load(ctx, m.config.Bucket)
	if err != nil {
		return err
	}
	if err := mode.admits(state, m.config.BucketURL); err != nil {
		return err
	}
	if metalog.NodeOf(state) == nil {
		return errNoWriterYet(metalog.Prefix)
	}
	name := cmp.Or(m.config.Name, readOnlyName)
	m.me = self{Name: name, Identity: newIdentity(name), Cluster: mode.cluster.String(), cluster: mode.cluster}
	m.boot = boot{}.next()
	m.follower = metalog.NewFollower(m.config.Bucket, recordMachine{m}, state, loaded, m.CheckIncarnation)
	recordMachine{m}.Replace(state)
	// The metadata may end in the fence of a recovery that began after the mode was read.
	if err := m.CheckIncarnation(ctx); err != nil {
		return err
	}
	close(m.ready)
	m.spawn(m.followRecords)
	return nil
}

func errNoWriterYet(key string) error {
	return fmt.Errorf("a read-only instance has nothing to follow: check the URL, or start the stateless node first: %s: %w", key, fs.ErrNotExist)
}

// Following says how current the metadata of a read-only member are. It is the zero value for any other.
func (m *Member) Following() Following {
	if m.follower == nil {
		return Following{}
	}
	return Following(m.follower.Progress())
}

// Following is the result of Member.Following.
type Following struct {
	// Looked is when the last successful look for new records began.
	Looked time.Time
	// Confirmed is a time by which nothing was committed that View lacks.
	Confirmed time.Time
	// Err is the error of the last look.
	Err error
}

// errReplaced ends a read-only member whose bucket no longer has the history that it has followed.
var errReplaced = errors.New("the content of the bucket was replaced, for example by an older copy, so this read-only instance may have shown entries that are gone: start it again")

// confirmFollower brings a read-only member up to date, and makes it fail if the bucket was replaced.
// The keys of records and fragments are then given out again, but those of boots tell.
func (m *Member) confirmFollower(ctx context.Context) error {
	var node fsm.Node
	wrote := false
	m.View(func(s *fsm.State) {
		node = *metalog.NodeOf(s)
		c, ok := s.Chain(s.HighestEpoch())
		wrote = ok && c.Node == node.Identity && c.Boot == node.Boot
	})
	var own bootObject
	var hasOwn, hasNext bool
	g, reading := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		hasOwn, err = readJSON(reading, m.config.Bucket, fragment.BootKey(node.Identity, node.Boot), &own)
		return err
	})
	g.Go(func() (err error) {
		hasNext, err = readJSON(reading, m.config.Bucket, fragment.BootKey(node.Identity, node.Boot+1), new(bootObject))
		return err
	})
	g.Go(func() error { return m.follower.Confirm(reading) })
	err := g.Wait()
	if err == nil && hasNext && m.followedBoot() == node.Boot { // its fence precedes that object, but may be newer than the look
		err = m.follower.Confirm(ctx)
	}
	if err != nil {
		return err
	}
	lacksOwn := wrote && !hasOwn // a boot creates its object before its first chain
	otherBoot := hasOwn && own.Nonce != node.Nonce.String()
	missedFence := hasNext && m.followedBoot() == node.Boot
	if lacksOwn || otherBoot || missedFence {
		m.fail(errReplaced)
	}
	return m.Err()
}

func (m *Member) followedBoot() (boot uint64) {
	m.View(func(s *fsm.State) { boot = metalog.NodeOf(s).Boot })
	return boot
}

// followRecords keeps a read-only member's metadata current, until it closes or fails.
func (m *Member) followRecords() {
	failing := false
	for retry.Sleep(m.life, pollEvery) == nil && m.Err() == nil {
		look := m.follower.Poll
		if time.Since(m.Following().Confirmed) >= confirmEvery {
			look = m.confirmFollower
		}
		err := look(m.life)
		if err != nil && !failing && m.usableNow() == nil {
			m.logger.Warn("this instance cannot follow the metadata in the bucket", "err", err)
		}
		failing = err != nil
	}
}
