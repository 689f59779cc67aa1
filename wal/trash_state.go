package wal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/producers"
)

// Until a chain holds a state of a restored log, every node derives that from the item. So the first append finds the
// producers, even if it comes before the restore has finished. The item stays until the bucket has the state.

// recordPause is the pause between two looks at a restored log that another node has attached.
const recordPause = 50 * time.Millisecond

// logEnd is where a restore has found a log of its item to end.
type logEnd struct {
	log fragment.LogID
	at  fragment.LSN
}

// inheritedState returns the state with which a fork begins. It is empty unless an unfinished restore has made the fork.
func (s *Trash) inheritedState(ctx context.Context, m *fsm.Log) (fragment.LogState, error) {
	state, _, err := s.inherited(ctx, m)
	return state, err
}

// inherited also reports whether the state has all producers; see producers.Before.
func (s *Trash) inherited(ctx context.Context, m *fsm.Log) (_ fragment.LogState, exact bool, _ error) {
	item, source := s.sourceOf(m)
	if item == nil {
		return fragment.LogState{}, true, nil
	}
	s.mu.Lock()
	last, ok := s.ends[logEnd{source.ID, m.Fork.At}]
	s.mu.Unlock()
	if !ok {
		var err error
		if last, err = s.stateOf(ctx, source); err != nil {
			return fragment.LogState{}, false, err
		}
	}
	state, exact := producers.Before(last, m.Fork.At)
	if m.Name != source.Name { // a Kafka producer numbers the batches of each name from 0
		state.Kafka = nil
	}
	if !m.Config.Key.IsZero() {
		for i, p := range state.Producers {
			state.Producers[i] = producers.WithoutChecksums(p)
		}
	}
	aborted := func(o fragment.OpenTxn) bool { return o.First >= m.Fork.At || !hasCommitted(item, source, o, m.ID) }
	if open := slices.DeleteFunc(slices.Clone(last.Txns.AllOpen()), aborted); len(open) > 0 {
		// The Floor tells readers that the log's own entries have markers which they need.
		state.Txns = &fragment.TxnState{Version: m.Fork.At, Floor: m.Fork.At, Open: open}
	}
	return state, exact, nil
}

// hasCommitted reports whether a transaction that is open in a log of an item counts as committed in a restored log.
// One that the source shares is a commit whose marker the source still owed.
func hasCommitted(item *fsm.TrashItem, source *fsm.Log, o fragment.OpenTxn, restored fragment.LogID) bool {
	return o.First < source.Fork.Start() || item.HasCommit(o.Producer, o.Serial, restored)
}

// sourceOf returns the item whose unfinished restore has made a fork, and the fork's source in it; nil if there is none.
func (s *Trash) sourceOf(m *fsm.Log) (found *fsm.TrashItem, source *fsm.Log) {
	s.meta.View(func(state *fsm.State) {
		for item, p := range state.TrashSharing(m.Fork.Ancestors[0].Log) {
			if item.Restored != 0 && item.Restored+fragment.LogID(p) == m.ID {
				found, source = item, item.Logs[p].Log
			}
		}
	})
	return found, source
}

// rememberEnds keeps the states from which the fork points were taken, until forgetEnds.
func (r *trashRestore) rememberEnds(states []fragment.LogState, ends []fragment.LSN) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ends == nil {
		r.ends = make(map[logEnd]fragment.LogState)
	}
	for p, l := range r.item.Logs {
		key := logEnd{l.ID, ends[p]}
		if _, taken := r.ends[key]; !taken {
			r.ends[key] = states[p]
			r.remembered = append(r.remembered, key)
		}
	}
}

func (r *trashRestore) forgetEnds() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, key := range r.remembered {
		delete(r.ends, key)
	}
}

// recordStates returns once the bucket has the state of each restored log that begins with one.
func (r *trashRestore) recordStates(ctx context.Context, logs []*fsm.Log) error {
	exact := make([]bool, len(logs))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(endsAtOnce)
	if logs[0].Config.Dedicated { // a node has few chains
		g.SetLimit(1)
	}
	for p, l := range logs {
		g.Go(func() (err error) {
			var state fragment.LogState
			if state, exact[p], err = r.inherited(ctx, l); err != nil {
				return err
			}
			if len(state.Producers) == 0 && state.Kafka == nil && state.Stream == nil && state.Txns == nil {
				return nil
			}
			if err := r.recordState(ctx, l.ID); err != nil {
				return fmt.Errorf("store the producers of %q: %w", l.Name, err)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	if slices.Contains(exact, false) {
		r.warn("Producers that have appended to the original since may start anew in %q. Resume those from what it holds.", r.answer.Name)
	}
	return nil
}

func (r *trashRestore) recordState(ctx context.Context, id fragment.LogID) error {
	for {
		l, err := r.meta.Log(id)
		if err != nil {
			return err
		}
		state, err := r.stateOf(ctx, l)
		if err != nil || state.Attachment != 0 {
			return err
		}
		err = r.attachOnce(ctx, id)
		if errs.Has[*api.ElsewhereError](err) || errors.Is(err, api.ErrMoved) {
			err = retry.Sleep(ctx, recordPause)
		}
		if err != nil {
			return err
		}
	}
}

// stateOf returns the state of a log at the end of what the bucket has of its extents.
func (s *Trash) stateOf(ctx context.Context, m *fsm.Log) (state fragment.LogState, err error) {
	err = s.meta.RetryStale(ctx, func() (err error) {
		state, _, err = s.logs.reads.StateOf(ctx, m)
		return err
	})
	return state, err
}

// attachOnce attaches a log, which puts its state into the bucket. It gives the log up again, so that its first use
// places it. Errors: *api.ElsewhereError.
func (r *trashRestore) attachOnce(ctx context.Context, id fragment.LogID) error {
	s := r.logs
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return err
	}
	defer l.release()
	if _, err := s.attached(ctx, l, l.handoverCount()); err != nil {
		return err
	}
	if err := (participant{s}).writeOwedMarkers(ctx, l); err != nil {
		return err
	}
	return s.Release(ctx, id)
}
