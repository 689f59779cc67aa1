package save

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// ordinaryBurst is how many ordinary checkpoints SaveNow writes between two collections.
const ordinaryBurst = 6

// interimBurst is how many interim checkpoints SaveNow writes in a row. After that it keeps the pace of waitedBytesPerSec.
const interimBurst = 10

// waitedPauseMax leaves a caller of SaveNow most of its deadline for the write.
const waitedPauseMax = 5 * time.Second

// limits bound the checkpoints that a node writes between cycles.
type limits struct {
	interim *rate.Limiter // of SaveNow
	job     *rate.Limiter // of Job's interim ones
	// turn is held by the call of SaveNow that writes. The calls behind it share the next checkpoint.
	turn chan struct{}
}

func newLimits() *limits {
	return &limits{
		interim: rate.NewLimiter(rate.Every(lookEvery), interimBurst),
		job:     rate.NewLimiter(rate.Every(lookEvery), jobBurst),
		turn:    make(chan struct{}, 1),
	}
}

func (s *Saver) limits() *limits {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limiters == nil {
		s.limiters = newLimits()
	}
	return s.limiters
}

// SaveNow returns once a checkpoint has all changes that this node has applied. It is for a call, such as the fork
// of a topic, whose result a recovery cannot find in the chains.
//
// It prefers an ordinary checkpoint, which offline commands read too. But any two of those make a backup start over,
// so it writes only a few between two collections, and interim ones after that.
func (s *Saver) SaveNow(ctx context.Context) error {
	urgent := s.Meta.LastUrgent()
	cluster, collection := s.current()
	if err := s.saveChanges(ctx, cluster, collection); err != nil {
		return err
	}
	if urgent <= collection.Changed { // so Job does not count the same change against the limit
		s.saved.Store(urgent)
	}
	return nil
}

func (s *Saver) saveChanges(ctx context.Context, cluster fsm.Cluster, collection fsm.Collection) error {
	want := checkpoint.ID{Incarnation: cluster.Incarnation, Index: collection.Changed}
	limits := s.limits()
	select {
	case limits.turn <- struct{}{}:
		defer func() { <-limits.turn }()
	case <-ctx.Done():
		return fmt.Errorf("wait for another checkpoint: %w", ctx.Err())
	}

	ordinary, err := checkpoint.List(ctx, s.Store)
	if err != nil || reaches(ordinary, want) {
		return err
	}
	if sinceCollection(ordinary, cluster, collection) < ordinaryBurst {
		return s.write(ctx, s.Store)
	}
	interim, err := checkpoint.List(ctx, checkpoint.Interim(s.Store))
	if err != nil || reaches(interim, want) {
		return err
	}
	limits.interim.SetLimit(max(s.lastWritten().pace(waitedBytesPerSec), rate.Every(waitedPauseMax)))
	slot := limits.interim.Reserve()
	if err := retry.Sleep(ctx, slot.Delay()); err != nil {
		slot.Cancel()
		return fmt.Errorf("wait for the next checkpoint: %w", err)
	}
	return s.save(ctx, want, true)
}

// sinceCollection counts the checkpoints that are newer than the point of the last collection. The bucket is
// the count's only state, so it holds for all nodes together, and across restarts.
func sinceCollection(all []checkpoint.ID, cluster fsm.Cluster, collection fsm.Collection) (n int) {
	point := checkpoint.ID{Incarnation: cluster.Incarnation, Index: collection.Point}
	for _, id := range all {
		if id.Compare(point) > 0 {
			n++
		}
	}
	return n
}
