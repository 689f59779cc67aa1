package txncoordinator

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// pauseMax ends a pause whose caller has gone.
	pauseMax = 10 * time.Second
	// overlapMax is how long a waiting commit also yields to later pauses, which could otherwise hold it forever.
	overlapMax = time.Second
)

// admitCommit waits until the pauses have ended, and counts a commit. After overlapMax the commit goes ahead
// despite newer pauses. Their callers notice that, because commitsBegun has changed.
func (c *coordinator) admitCommit(ctx context.Context) error {
	for until := time.Now().Add(overlapMax); len(c.pauses) > 0 && time.Now().Before(until); {
		for _, ended := range slices.Collect(maps.Values(c.pauses)) {
			if err := c.await(ctx, ended); err != nil {
				return err
			}
		}
	}
	c.commitsBegun++
	return nil
}

func (c *coordinator) resume(id uint64) {
	if ended := c.pauses[id]; ended != nil {
		close(ended)
		delete(c.pauses, id)
	}
}

// pause holds new commits back, and waits for the markers of those that have begun.
func (c *coordinator) pause(ctx context.Context, id uint64) error {
	if c.pauses[id] == nil {
		c.pauses[id] = make(chan struct{})
		time.AfterFunc(pauseMax, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.resume(id)
		})
	}
	for _, t := range slices.Collect(maps.Keys(c.active)) {
		if t.delivery == nil || !t.delivery.Commit {
			continue
		}
		if c.awaitDelivery(ctx, t) != nil {
			return fmt.Errorf("%w: the commit of %q lacks markers; see wpd transaction show", api.ErrUnavailable, t.row.id)
		}
	}
	return nil
}

// PauseCommits is a txn.Pauser.
func (s *Service) PauseCommits(ctx context.Context, id uint64, resume bool) ([]uint64, error) {
	q := &peerv1.TransactRequest_Pause{Pause: &logv1.PauseCommitsRequest{Pause: id, Resume: resume}}
	answers, err := s.callAllShards(ctx, pauseMax/2, func() *peerv1.TransactRequest { return &peerv1.TransactRequest{Call: q} })
	var progress []uint64
	for _, a := range answers {
		progress = append(progress, a.GetProgress()...)
	}
	return progress, err
}
