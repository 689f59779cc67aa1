package cluster

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/metalog"
	"github.com/wpd-io/wpd/internal/retry"
)

// ErrReadOnly refuses a proposal at a read-only member.
var ErrReadOnly = errors.New("this instance is read-only")

const (
	// readOnlyName is the default name of a read-only member. The metadata never have it.
	readOnlyName = "reader"

	// pollEvery is the pause between two looks for the next record.
	pollEvery = time.Second
	// confirmEvery is how often such a look includes the staleness check, which costs twelve reads.
	confirmEvery = 30 * time.Second
)

// openReadOnly loads the metadata of a stateless node, and begins to follow them.
func (m *Member) openReadOnly(ctx context.Context) error {
	mode, err := readBucketMode(ctx, m.config.Bucket)
	if err != nil {
		return err
	}
	if mode.cluster.IsZero() || !mode.stateless {
		return mode.admits(fsm.New(), m.config.BucketURL)
	}
	state, err := metalog.Load(ctx, m.config.Bucket)
	if err != nil {
		return err
	}
	if err := mode.admits(state, m.config.BucketURL); err != nil {
		return err
	}
	if metalog.NodeOf(state) == nil {
		return &BucketError{Key: metalog.Prefix, Reason: "has no metadata yet: start the stateless node first"}
	}
	name := cmp.Or(m.config.Name, readOnlyName)
	m.me = self{Name: name, Identity: newIdentity(name), Cluster: mode.cluster.String(), cluster: mode.cluster}
	m.boot = boot{}.next()
	m.follower = metalog.NewFollower(m.config.Bucket, recordMachine{m}, state, m.CheckIncarnation)
	recordMachine{m}.Replace(state)
	close(m.ready)
	m.spawn(m.followRecords)
	return nil
}

// followRecords keeps a read-only member's metadata current, until it closes or fails.
func (m *Member) followRecords() {
	confirmed := time.Now()
	failing := false
	for retry.Sleep(m.life, pollEvery) == nil && m.Err() == nil {
		look := m.follower.Poll
		if time.Since(confirmed) >= confirmEvery {
			look = m.follower.Confirm
			confirmed = time.Now()
		}
		err := look(m.life)
		if err != nil && !failing && m.usableNow() == nil {
			m.logger.Warn("this instance cannot follow the metadata in the bucket", "err", err)
		}
		failing = err != nil
	}
}
