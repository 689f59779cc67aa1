package chains

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/segment"
)

// Every index has the state of every log that its chain ever held. So a writer replaces its chain once the states pass
// StateBytesMax, if that sheds at least half as much, and a fifth of them. The states of logs that are still attached
// reappear on the new chain.
var StateBytesMax = 4 << 20 // tests lower it

// goneLogsMax is how many states of logs that were deleted or have moved a chain keeps in memory and in each index,
// however small they are. A chain with more attached logs than that keeps as many as it has of those.
const goneLogsMax = 4096

// tendCuts makes the cuts that the metadata requests or that are due by age, as long as the chain accepts batches.
// lookAtChains wakes it when the chain's metadata changes.
func (s *Set) tendCuts(c *Chain) {
	tick := time.NewTicker(max(s.cfg.CutAge/8, time.Second))
	defer tick.Stop()
	var seen *fsm.Chain
	for idle := false; ; {
		var m *fsm.Chain
		var request uint64
		var misplaced []fragment.LogID
		s.meta.View(func(st *fsm.State) {
			m, _ = st.Chain(c.Epoch)
			misplaced = c.Evicted.applyChanges(st, c.Journaled())
			request = st.Collection().CutsRequested
		})
		for _, id := range misplaced {
			s.cfg.Misplaced(id)
		}
		if m != nil && m.State == fsm.ChainOpen {
			if m != seen {
				c.Writer.Compacted(m.Cuts)
				s.replaceIfBloated(c)
				seen = m
			}
			s.replaceIfMostlyGone(c)
			s.replaceIfMostlyIdle(c)
			var err error
			switch {
			case !c.Alive():
			case request > m.CutsDone:
				err = s.serveCuts(s.tasks.Context(), c, request)
			case idle:
				s.cfg.Jobs.Try(jobs.IdleCut, func() { err = c.Writer.CutIdle(s.tasks.Context()) })
			}
			if err != nil && c.Alive() && c.Writer.Err() == nil && !errors.Is(err, context.Canceled) {
				s.cfg.Logger.Warn("cut a chain for compaction", "chain", c.Epoch, "err", err)
				s.tasks.Pause(4)
				c.wakeCuts()
			}
		}
		select {
		case <-c.over:
			return
		case <-s.tasks.Context().Done():
			return
		case <-c.cutsChanged:
			idle = false
		case <-tick.C:
			idle = true
		}
	}
}

func (c *Chain) wakeCuts() {
	select {
	case c.cutsChanged <- struct{}{}:
	default:
	}
}

// serveCuts answers an fsm RequestCuts.
func (s *Set) serveCuts(ctx context.Context, c *Chain, request uint64) error {
	if c.journal != nil { // a snapshot or backup that follows must include all acknowledged entries
		if err := c.upload(ctx); err != nil {
			return err
		}
	}
	if err := c.Writer.MakeCompactable(ctx); err != nil {
		return err
	}
	_, err := s.meta.Propose(ctx, fsm.NewCutsDone(c.Epoch, request))
	return err
}

// uploadPatience is how long a request for cuts waits for a journal's upload before it cuts without it.
const uploadPatience = 5 * time.Second

// upload flushes a journal chain. While that takes long it cuts what is in the bucket already,
// because on a full disk the upload waits for the collection that waits for those cuts.
func (c *Chain) upload(ctx context.Context) error {
	for {
		soon, cancel := context.WithTimeout(ctx, uploadPatience)
		err := c.Writer.Flush(soon)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil || c.Writer.Err() != nil {
			return err
		}
		if err := c.Writer.MakeCompactable(ctx); err != nil {
			return err
		}
	}
}

// replaceIfBloated ends a chain whose indexes carry too many states of logs that were
// deleted or have moved. Its logs attach to the next chain with their next append.
func (s *Set) replaceIfBloated(c *Chain) {
	if c.Writer.LastIndexBytes() <= StateBytesMax {
		return
	}
	attached := make(map[fragment.LogID]bool)
	s.meta.View(func(m *fsm.State) {
		for l := range m.LogsOn(c.Epoch) {
			attached[l.ID] = true
		}
	})
	gone := c.Writer.StateBytes(func(id fragment.LogID) bool { return !attached[id] })
	if gone < StateBytesMax/2 {
		return
	}
	all := gone + c.Writer.StateBytes(func(id fragment.LogID) bool { return attached[id] })
	if all <= StateBytesMax || gone < all/5 {
		return
	}
	s.cfg.Logger.Info("replace a chain to drop the states of logs that have left it", "chain", c.Epoch, "bytes", gone)
	s.Retire(c)
}

// replaceIfMostlyGone ends a chain that has the states of far more logs than are attached to it.
func (s *Set) replaceIfMostlyGone(c *Chain) {
	attached := c.Attached()
	gone := c.Writer.LastIndexLogs() - attached
	if gone < max(goneLogsMax, attached) || !c.Alive() {
		return
	}
	s.cfg.Logger.Info("replace a chain to drop the states of logs that have left it", "chain", c.Epoch, "logs", gone)
	s.Retire(c)
}

// CutErr returns why cuts of this node's chains keep failing, or nil.
func (s *Set) CutErr() error {
	var failures []error
	for _, c := range s.Live() {
		failures = append(failures, c.Writer.CutErr())
	}
	return errors.Join(failures...)
}

func (s *Set) commitCut(ctx context.Context, e fragment.Epoch, c fragment.Cut) error {
	_, err := s.meta.Propose(ctx, fsm.NewAddCut(e, c))
	return err
}

// commitMerge replaces several cuts with one. Only a chain's writer merges, because it knows its cuts and has their
// indexes cached. The few cuts that are unmerged when the chain ends stay unmerged.
func (s *Set) commitMerge(ctx context.Context, e fragment.Epoch, c fragment.Cut) error {
	_, err := s.meta.Propose(ctx, fsm.NewMergeCuts(e, c.From, c.To, c.Index))
	// A compaction is working on these cuts, or has removed their boundaries.
	if errs.Has[*fsm.CompactionError](err) || errs.Has[*fsm.CutsError](err) && s.meta.Note(e).Compaction.Version > 0 {
		return fmt.Errorf("%w: %w", segment.ErrStale, err)
	}
	return err
}
