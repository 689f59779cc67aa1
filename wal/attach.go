package wal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
)

// attachTries is how often a log's location is checked again without a pause. It may change while the log is being
// attached.
const attachTries = 4

// attached makes sure that a log is attached to a chain that this node writes, and returns that chain. handovers is the
// result of handoverCount when the call began. Errors: *api.ElsewhereError, *api.LimitError, api.ErrMoved,
// api.ErrUnavailable.
func (s *Service) attached(ctx context.Context, l *log, handovers uint64) (*chains.Chain, error) {
	if c := l.currentChain(); c != nil && c.Alive() {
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
	if err := l.checkNoHandover(handovers); err != nil {
		return nil, err
	}
	return s.attachGated(ctx, l)
}

// attachGated is attached for a caller that holds the gate.
func (s *Service) attachGated(ctx context.Context, l *log) (*chains.Chain, error) {
	if err := s.meta.Writable(); err != nil {
		return nil, err
	}
	for n := 0; ; n++ {
		if c := l.currentChain(); c != nil && c.Alive() {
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
		case l.currentChain() != nil: // its chain's seal is committed, but this node has not processed it yet
			err = s.chains.AwaitEnd(ctx, l.currentChain())
		default:
			err = s.attaches.untilRefused(ctx, func(ctx context.Context) error { return s.attach(ctx, l, st) })
		}
		if errors.Is(err, api.ErrArchived) { // appends wait for the restore: a refusal would make writers drop their batches
			return nil, &api.BusyError{What: err.Error(), RetryAfter: time.Second}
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

// attach attaches an unattached log to a chain of this node. It also returns nil if the state changed and nothing was
// attached, so the caller must check again.
func (s *Service) attach(ctx context.Context, l *log, st chains.Location) error {
	if err := s.mayAttach(); err != nil {
		return err
	}
	c, err := s.chains.For(ctx, s.chains.SlotFor(st.Log))
	if changed(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("attach log %q: %w", l.name, apiError(err))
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

// mayAttach returns an error if this node accepts no further logs now.
func (s *Service) mayAttach() error {
	if s.draining.Load() {
		return fmt.Errorf("%w: this node is being drained, and takes no logs until wpd cluster fill or its next start", api.ErrUnavailable)
	}
	if err := s.meta.MayAttach(); err != nil {
		return fmt.Errorf("%w: this node takes no logs: %w", api.ErrUnavailable, err)
	}
	return nil
}

// changed reports whether a command was refused because the state that it was based on has changed.
func changed(err error) bool {
	return errs.Has[*fsm.StaleError](err) || errs.Has[*fsm.AttachedError](err) || errs.Has[*fsm.ChainStateError](err) || errs.Has[*fsm.DedicatedError](err) ||
		errors.Is(err, chains.ErrNoJournals)
}

// apiError converts an error of the metadata to an error of wal/api. It leaves errors of wal/api unchanged.
func apiError(err error) error {
	if errs.Has[*api.LimitError](err) || errors.Is(err, api.ErrUnavailable) || errors.Is(err, api.ErrClosed) {
		return err
	}
	return metadata.Harmless(metadata.Refusal(err))
}

// adopt completes an attach that was committed although this node never learned the outcome of its proposal. The chain
// therefore holds nothing of the log yet.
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

// enter begins a log's attachment to a chain. It first writes the attach record and the state of the log's producers. If
// the chain has already ended, its seal ends the attachment, which stays empty.
func (l *log) enter(c *chains.Chain, r fsm.Result) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.configureLocked(r.Log)
	l.generation = r.Log.Generation
	l.released = r.Log.Released
	l.recorded = r.Log.Term()
	l.term64 = r.Log.Term64
	l.imports.recorded = r.Log.Import.Active()
	tail := l.read.Durable()
	var topic *fragment.Topic
	if t := r.Log.Config.Topic; t.ID != 0 {
		topic = &t
	}
	state := fragment.LogState{
		Log: l.id, Attachment: r.Attachment, End: tail, Time: l.time,
		Dropped: l.producers.Dropped(), Producers: l.producers.States(), Deleted: l.deletedSince(c), RecordTimes: l.recordTimes,
	}
	l.protocols.Store(&state)
	n, err := c.Writer.Note(&fragment.Attached{
		Log: l.id, Attachment: r.Attachment, Name: l.name, EntryBytesMax: uint32(l.limits.EntryBytesMax),
		Generation: l.generation, Term64: l.term64, First: tail, Trim: r.Log.Start(), Fork: attachedFork(r.Log),
		Attributes: r.Log.Config.Attributes, Topic: topic, Key: l.keyID, Cleaning: attachedCleaning(r.Log), Import: r.Log.Import,
	}, state)
	if err != nil {
		return // load and attach again
	}
	c.Logs.Add(1)
	l.chain, l.attachment, l.last = c, r.Attachment, n
	l.read.SetChain(c)
	l.producers.Attached()
	l.lastFence = 0
	if l.entering = c.Journaled(); l.entering {
		c.Writer.Upload(n)
	}
}

// awaitDurable waits until everything that the log has accepted so far is durable.
func (s *Service) awaitDurable(ctx context.Context, l *log) error {
	l.mu.Lock()
	c, n := l.chain, l.last
	l.mu.Unlock()
	return c.AwaitDurable(ctx, n)
}

// Take makes this node the writer of a log that has none, as a first append would. It brings the metadata up to date first,
// because the previous writer has only just released the log. It returns nil if this node is the writer already. Errors:
// *api.ElsewhereError, ErrDeleted, ErrNotFound, *api.LimitError, ErrMoved, ErrUnavailable.
func (s *Service) Take(ctx context.Context, id fragment.LogID) error {
	l, err := s.logs.acquire(ctx, id)
	if err != nil {
		return err
	}
	defer l.release()
	if err := s.meta.Confirm(ctx); err != nil {
		return err
	}
	_, err = s.attached(ctx, l, l.handoverCount())
	return err
}
