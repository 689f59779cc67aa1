package wal

import (
	"context"
	"errors"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// Every index repeats the state of every log that its chain ever held, and an index has at
// most 16 MiB. So a writer replaces its chain once the states pass stateBytesMax, if that
// sheds at least half as much. Logs that are still attached would only come back.
var stateBytesMax = 4 << 20 // tests lower it

// tendCuts does what the metadata and the clock ask of a chain's cuts, as long as the chain
// takes batches. lookAtChains wakes it when the chain's metadata change.
func (s *Service) tendCuts(c *chain) {
	tick := time.NewTicker(max(s.cfg.CutAge/8, time.Second))
	defer tick.Stop()
	var seen *fsm.Chain
	for idle := false; ; {
		var m *fsm.Chain
		var request uint64
		s.cfg.Meta.View(func(st *fsm.State) {
			m, _ = st.Chain(c.epoch)
			request = st.Collection().CutsRequested
			idle = idle && st.Require(fsm.LevelCollection) == nil
		})
		if m != nil && m.State == fsm.ChainOpen {
			if m != seen {
				c.writer.Compacted(c.cuts(m))
				s.replaceIfBloated(c, m)
				seen = m
			}
			var err error
			switch {
			case !c.alive():
			case request > m.CutsDone:
				err = s.serveCuts(s.ctx, c, request)
			case idle:
				err = c.writer.CutIdle(s.ctx)
			}
			if err != nil && c.alive() && c.writer.Err() == nil && !errors.Is(err, context.Canceled) {
				s.cfg.Logger.Warn("cut a chain for compaction", "chain", c.epoch, "err", err)
				s.pause(attachTries)
				c.wakeCuts()
			}
		}
		select {
		case <-c.over:
			return
		case <-s.ctx.Done():
			return
		case <-c.cutsChanged:
			idle = false
		case <-tick.C:
			idle = true
		}
	}
}

func (c *chain) wakeCuts() {
	select {
	case c.cutsChanged <- struct{}{}:
	default:
	}
}

// serveCuts answers an fsm RequestCuts.
func (s *Service) serveCuts(ctx context.Context, c *chain, request uint64) error {
	if c.journal != nil { // a snapshot or backup that follows is to have all acknowledged entries
		if err := c.upload(ctx); err != nil {
			return err
		}
	}
	if err := c.writer.MakeCompactable(ctx); err != nil {
		return err
	}
	_, err := s.cfg.Meta.Propose(ctx, fsm.NewCutsDone(c.epoch, request))
	return err
}

// uploadPatience is how long a request for cuts waits for a journal's upload before it cuts without it.
const uploadPatience = 5 * time.Second

// upload flushes a journal chain. While that takes long it cuts what is in the bucket already,
// because on a full disk the upload waits for the collection that waits for those cuts.
func (c *chain) upload(ctx context.Context) error {
	for {
		soon, cancel := context.WithTimeout(ctx, uploadPatience)
		err := c.writer.Flush(soon)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil || c.writer.Err() != nil {
			return err
		}
		if err := c.writer.MakeCompactable(ctx); err != nil {
			return err
		}
	}
}

// replaceIfBloated ends a chain whose indexes carry too many states of logs that were
// deleted or have moved. Its logs attach to the next chain with their next append.
func (s *Service) replaceIfBloated(c *chain, m *fsm.Chain) {
	if n := len(m.Cuts); n == 0 || m.Cuts[n-1].Index.Size <= uint64(stateBytesMax) {
		return
	}
	attached := make(map[fragment.LogID]bool)
	for _, k := range s.attachedTo(c.epoch) {
		attached[k.Log] = true
	}
	gone := c.writer.StateBytes(func(id fragment.LogID) bool { return !attached[id] })
	if gone < stateBytesMax/2 || gone+c.writer.StateBytes(func(id fragment.LogID) bool { return attached[id] }) <= stateBytesMax {
		return
	}
	s.cfg.Logger.Info("replace a chain to drop the states of logs that have left it", "chain", c.epoch, "bytes", gone)
	s.retire(c)
}
