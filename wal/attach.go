package wal

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/internal/chains"
	"github.com/wpd-io/wpd/wal/internal/metadata"
)

// attachTries is how often a log is looked at again without a pause: it may
// change hands while it is being attached.
const attachTries = 4

// attached makes sure that a log is attached to a chain that this node writes,
// and returns that chain. turn is what visit said when the call began. Errors:
// *api.ElsewhereError, *api.LimitError, api.ErrMoved, api.ErrUnavailable.
func (s *Service) attached(ctx context.Context, l *log, turn uint64) (*chains.Chain, error) {
	if c := l.home(); c != nil && c.Alive() {
		return c, nil
	}
	if s.tasks.Closed() {
		return nil, api.ErrClosed
	}
	ctx, cancel := context.WithTimeout(ctx, metadata.Timeout)
	defer cancel()
	if err := l.gate.lock(ctx); err != nil {
		return nil, err
	}
	defer l.gate.unlock()
	if err := l.back(turn); err != nil {
		return nil, err
	}
	return s.attachGated(ctx, l)
}

// attachGated is attached for who holds the gate.
func (s *Service) attachGated(ctx context.Context, l *log) (*chains.Chain, error) {
	for n := 0; ; n++ {
		if c := l.home(); c != nil && c.Alive() {
			return c, nil
		}
		if err := s.Err(); err != nil {
			return nil, fmt.Errorf("%w: %w", api.ErrUnavailable, err)
		}
		if n > attachTries && !s.tasks.Pause(n-attachTries) {
			return nil, api.ErrClosed
		}
		st, err := s.chains.Locate(l.id)
		switch {
		case err != nil:
			return nil, err
		case s.chains.Elsewhere(st) != nil:
			return nil, s.chains.Elsewhere(st)
		case st.Mine != nil:
			err = s.adopt(ctx, l, st)
		case st.Chain != nil:
			err = s.chains.AwaitSeal(ctx, st.Chain.Epoch)
		case l.home() != nil: // its chain's seal is committed, and about to be taken in
			err = s.chains.AwaitEnd(ctx, l.home())
		default:
			err = s.attach(ctx, l, st)
		}
		if errors.Is(err, segment.ErrStale) && n < metadata.StaleTries {
			s.meta.CatchUp(ctx)
		} else if err != nil {
			return nil, err
		}
		if err := ctx.Err(); err != nil {
			return nil, fmt.Errorf("%w: attach log %q: %w", api.ErrUnavailable, l.name, err)
		}
	}
}

// attach attaches a log that is attached nowhere to a chain of this node. nil
// without having done so: things have changed, and are to be looked at again.
func (s *Service) attach(ctx context.Context, l *log, st chains.Location) error {
	if err := s.mayAttach(); err != nil {
		return err
	}
	c, err := s.chains.For(ctx, s.chains.SlotFor(st.Log))
	if changed(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("attach log %q: %w", l.name, unlessOurs(err))
	}
	if held, err := s.chains.AwaitLease(ctx, c); err != nil || !held {
		return err
	}
	if err := s.loadGated(ctx, l, st.Log); err != nil {
		return err
	}
	l.mu.Lock()
	first, empty := l.assigned, l.empty
	l.mu.Unlock()
	r, err := s.meta.Propose(ctx, fsm.NewAttach(l.id, c.Epoch, first, st.Last.Attachment, empty))
	switch {
	case err == nil:
		s.cfg.Logger.Debug("log attached", "log", l.name, "chain", c.Epoch, "attachment", r.Attachment, "first", first)
		l.enter(c, r)
		s.noteFallback(l)
		return nil
	case errs.Has[*fsm.ChainStateError](err):
		s.chains.Over(c, segment.ErrSealed)
		return nil
	case changed(err):
		return nil
	case !c.Alive() && ctx.Err() == nil:
		return nil // it ended meanwhile
	}
	return fmt.Errorf("attach log %q to chain %d: %w", l.name, uint64(c.Epoch), metadata.Harmless(metadata.Refusal(err)))
}

// mayAttach says why this node takes no logs now.
func (s *Service) mayAttach() error {
	if s.draining.Load() {
		return fmt.Errorf("%w: this node is being drained, and takes no logs", api.ErrUnavailable)
	}
	if err := s.meta.MayAttach(); err != nil {
		return fmt.Errorf("%w: this node takes no logs: %w", api.ErrUnavailable, err)
	}
	return nil
}

// changed says that a command was refused because what it was decided on has
// changed.
func changed(err error) bool {
	return errs.Has[*fsm.StaleError](err) || errs.Has[*fsm.AttachedError](err) || errs.Has[*fsm.ChainStateError](err) || errs.Has[*fsm.DedicatedError](err) ||
		errors.Is(err, chains.ErrNoJournals)
}

// unlessOurs puts an error of the metadata into the words of the contract; one
// that is in them already stays.
func unlessOurs(err error) error {
	if errs.Has[*api.LimitError](err) || errors.Is(err, api.ErrUnavailable) || errors.Is(err, api.ErrClosed) {
		return err
	}
	return metadata.Harmless(metadata.Refusal(err))
}

// adopt takes in that a log is attached to a chain of this node, which did not
// hear of it: the outcome of its proposal was lost. So nothing of the log is on
// the chain.
func (s *Service) adopt(ctx context.Context, l *log, st chains.Location) error {
	before := *st.Log
	before.Extents = before.Extents[:len(before.Extents)-1]
	if err := s.loadGated(ctx, l, &before); err != nil {
		return err
	}
	s.cfg.Logger.Debug("log was attached", "log", l.name, "chain", st.Mine.Epoch, "attachment", st.Last.Attachment, "first", st.Last.First)
	l.enter(st.Mine, fsm.Result{Log: st.Log, Attachment: st.Last.Attachment})
	s.noteFallback(l)
	return nil
}

// enter begins a log's stay on a chain: the first thing that goes into it is
// which log it is and where its producers stand. If the chain is over already,
// its seal ends a stay that nothing came of.
func (l *log) enter(c *chains.Chain, r fsm.Result) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.configureLocked(r.Log)
	l.generation, l.released, l.recorded = r.Log.Generation, r.Log.Released, r.Log.Generation.Term()
	tail := l.read.Durable()
	var topic *fragment.Topic
	if t := r.Log.Config.Topic; t.ID != 0 {
		topic = &t
	}
	n, err := c.Writer.Note(&fragment.Attached{
		Log: l.id, Attachment: r.Attachment, Name: l.name, EntryBytesMax: uint32(l.limits.EntryBytesMax),
		Generation: l.generation, First: tail, Trim: r.Log.First, Fork: attachedFork(r.Log),
		Attributes: r.Log.Config.Attributes, Topic: topic, Key: l.keyID,
	}, fragment.LogState{
		Log: l.id, Attachment: r.Attachment, End: tail, Time: l.time,
		Dropped: l.producers.Dropped(), Producers: l.producers.States(),
		Stream: l.stream.state, Kafka: l.kafka.State(),
	})
	if err != nil {
		return // load and attach again
	}
	c.Logs.Add(1)
	l.chain, l.attachment, l.last = c, r.Attachment, n
	l.read.SetChain(c)
	l.producers.Attached()
	if l.entering = c.Journaled(); l.entering {
		c.Writer.Upload(n)
	}
}

// settled waits until all that was decided of a log so far is durable.
func (s *Service) settled(ctx context.Context, l *log) error {
	l.mu.Lock()
	c, n := l.chain, l.last
	l.mu.Unlock()
	return c.AwaitDurable(ctx, n)
}

// Take makes this node the writer of a log that nobody writes, as its first
// append would, by what the metadata says after the call: whoever wrote it has
// given it up just now. nil if it is the writer already. Errors: *api.ElsewhereError,
// ErrDeleted, ErrNotFound, *api.LimitError, ErrMoved, ErrUnavailable.
func (s *Service) Take(ctx context.Context, id fragment.LogID) error {
	l, err := s.log(ctx, id)
	if err != nil {
		return err
	}
	if err := s.meta.Confirm(ctx); err != nil {
		return err
	}
	_, err = s.attached(ctx, l, l.visit())
	return err
}
