package gc

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
)

// A trickle of appends makes tens of thousands of fragments between two cycles, and each would cost a replay or a
// backup a request. So a writer also compacts its chains between the cycles, while the fragments are still in its cache.
// That deletes nothing, and needs no checkpoint.

const (
	// recentPause is the least time between two such compactions. A local disk's chain is cut every second.
	recentPause = 10 * time.Second
	// recentPauseEach times the number of logs replaces that if it is longer, because every index has the states of all logs of its chain.
	recentPauseEach = time.Millisecond
	// recentCheck is the least time between two looks at the metadata.
	recentCheck = time.Second
)

// recentCompaction is the state of that job.
type recentCompaction struct {
	*Service
	// left has the fragments that the last pass over a chain has not compacted, for example because they are about to be
	// trimmed. The next waits for twice as many, so that it does not read the same indexes after each cut.
	left map[fragment.Epoch]uint64
}

func (s *Service) recentJob() jobs.Job {
	r := &recentCompaction{Service: s, left: make(map[fragment.Epoch]uint64)}
	return jobs.Job{Name: jobs.Collection, Wait: r.wait, Round: r.round}
}

func (r *recentCompaction) wait(ctx context.Context) error {
	began := time.Now()
	for {
		if err := retry.Sleep(ctx, max(r.pause()-time.Since(began), recentCheck)); err != nil {
			return err
		}
		if time.Since(began) < r.pause() { // logs were created meanwhile
			continue
		}
		changed := r.cfg.Meta.Changed()
		if len(r.due()) > 0 {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (r *recentCompaction) pause() time.Duration {
	var logs int
	r.cfg.Meta.View(func(m *fsm.State) { logs = m.LogCount() })
	return min(max(recentPause, time.Duration(logs)*recentPauseEach), r.cfg.Interval)
}

// loose returns, for each open chain of this node, how many fragments a compaction could take.
func (r *recentCompaction) loose() map[fragment.Epoch]uint64 {
	loose := make(map[fragment.Epoch]uint64)
	me := r.cfg.Meta.Identity()
	r.cfg.Meta.View(func(m *fsm.State) {
		if m.Collection().Paused {
			return
		}
		for c := range m.Unsealed() {
			if c.State != fsm.ChainOpen || c.Node != me {
				continue
			}
			for _, cut := range c.Compactable() {
				if !cut.Compacted() {
					loose[c.Epoch] += cut.To - cut.From
				}
			}
		}
	})
	return loose
}

func (r *recentCompaction) due() (epochs []fragment.Epoch) {
	loose := r.loose()
	maps.DeleteFunc(r.left, func(e fragment.Epoch, left uint64) bool { return left == 0 || loose[e] < left }) // a cycle has taken them
	for e, n := range loose {
		if n >= max(uint64(compaction.Limits.LooseFragments), 2*r.left[e]) {
			epochs = append(epochs, e)
		}
	}
	slices.Sort(epochs)
	return epochs
}

func (r *recentCompaction) round(ctx context.Context) {
	select {
	case r.compacting <- struct{}{}:
		defer func() { <-r.compacting }()
	case <-ctx.Done():
		return
	}
	if r.needsRoom() { // a cycle must free space first
		return
	}
	r.allowInBackground()
	for _, e := range r.due() {
		stats, err := r.compactor.Recent(ctx, e)
		r.metrics.compacted(stats)
		_, overtaken := errors.AsType[*fsm.CompactionError](err)
		if err != nil && !overtaken && ctx.Err() == nil { // the next cycle meets it too, and records it
			r.cfg.Logger.Warn("garbage collection", "err", adviseQuota(err))
		}
		r.left[e] = r.loose()[e]
	}
}

// besideRecent runs a step of a cycle that does not use the compactor. A sweep can take minutes.
func (s *Service) besideRecent(step func() error) error {
	<-s.compacting
	defer func() { s.compacting <- struct{}{} }()
	return step()
}
