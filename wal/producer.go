package wal

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
)

// OpenProducer implements logservice.Appends.
func (s *Service) OpenProducer(ctx context.Context, r api.OpenRequest) (api.Opened, error) {
	if len(r.Name) > 255 {
		return api.Opened{}, &api.LimitError{What: "bytes of a producer's name", Limit: 255, Value: uint64(len(r.Name))}
	}
	if r.Name != "" && r.ID != 0 {
		return api.Opened{}, fmt.Errorf("%w: a producer is opened by name or by id, not by both", api.ErrInvalid)
	}
	l, err := s.logs.acquire(ctx, r.Log)
	if err != nil {
		return api.Opened{}, err
	}
	defer l.release()
	handovers := l.handoverCount()
	o, err := s.openProducer(ctx, l, handovers, r)
	nameRefused := r.Name != "" && errs.Has[*api.LimitError](err)
	if !nameRefused || !l.letsProducersExpire() {
		return o, err
	}
	if _, err := s.deleteProducers(ctx, l, handovers, l.expiredProducers); err != nil {
		return api.Opened{}, err
	}
	return s.openProducer(ctx, l, handovers, r)
}

// borrowUnconfirmed lends a stateless node's anonymous producer for a journal log, if nothing refuses that. A
// confirmation would read the main bucket, and so take longer than the append. None is needed: the open stores nothing,
// no other node changes the metadata, and a successor's fence stops the append.
func borrowUnconfirmed(ctx context.Context, s *Service, l *log, r api.OpenRequest) (api.Opened, bool) {
	borrows := r.Reuse && r.Name == "" && r.ID == 0 && !r.Exclusive && r.Term == 0
	if !borrows || !s.meta.SoleProposer {
		return api.Opened{}, false
	}
	l.mu.Lock()
	c := l.chain
	l.mu.Unlock()
	if c == nil || !c.Journaled() {
		return api.Opened{}, false
	}
	if open, err := s.stillOpen(ctx, l, c); !open || err != nil {
		return api.Opened{}, false // the usual way meets the error again
	}
	o, _, again, refusal := l.raise(c, r, s.cfg.NamedProducersMax)
	return o, !again && refusal == nil
}

// openProducer is one attempt of OpenProducer.
func (s *Service) openProducer(ctx context.Context, l *log, handovers uint64, r api.OpenRequest) (api.Opened, error) {
	arrived := s.meta.Now()
	var generation fragment.Generation
	var fencedValues []fsm.ValueSpan
	if r.Exclusive = r.Exclusive || r.Term != 0; r.Exclusive {
		// Check the request first: one that is refused must not fence the current writer.
		if _, err := s.confirmWriter(ctx, l, handovers, arrived); err != nil {
			return api.Opened{}, err
		}
		l.mu.Lock()
		_, err := l.find(r, s.cfg.NamedProducersMax)
		l.mu.Unlock()
		if err != nil {
			return api.Opened{}, err
		}
		fencedValues = s.Values().openSpans(l.id)
		if generation, err = s.exclude(ctx, l, handovers, r.Term, false); err != nil {
			return api.Opened{}, err
		}
	}
	o, err := s.raise(ctx, l, handovers, arrived, r)
	if err != nil {
		return api.Opened{}, err
	}
	// Return the generation that this call committed, not the log's current one, which may belong to a later exclusive
	// writer.
	if r.Exclusive {
		o.Generation = generation
		o.Term = r.Term
	}
	o.Closable = r.Reuse && r.Name == ""
	o.DeepPipeline = true
	l.mu.Lock()
	o.Tail = l.read.Durable()
	l.mu.Unlock()
	if err := s.Values().closeSpans(ctx, l.id, fencedValues, o.Tail); err != nil {
		s.cfg.Logger.Warn("the unfinished large values of a fenced writer hold back trims until they expire", "log_id", l.id, "err", err)
	}
	return o, nil
}

// raise raises the producer's epoch, and returns once the new epoch and the returned state are durable. Batches of lower
// epochs are refused from then on, so they cannot change that state. A refusal also waits until the state that it depends
// on is durable.
func (s *Service) raise(ctx context.Context, l *log, handovers uint64, arrived metadata.Moment, r api.OpenRequest) (api.Opened, error) {
	if o, ok := borrowUnconfirmed(ctx, s, l, r); ok {
		return o, nil
	}
	for {
		c, err := s.confirmWriter(ctx, l, handovers, arrived)
		if err != nil {
			return api.Opened{}, err
		}
		o, n, again, err := l.raise(c, r, s.cfg.NamedProducersMax)
		if again {
			if err != nil {
				s.chains.Over(c, err)
			}
			if err := s.awaitUnblocked(ctx, l); err != nil {
				return api.Opened{}, err
			}
			continue
		}
		unsure := c.AwaitDurable(ctx, n)
		switch {
		case unsure == nil:
			return o, err
		case err != nil:
			return api.Opened{}, fmt.Errorf("%w: a refusal that rests on what is not durable: %w", api.ErrUnavailable, unsure)
		}
		return api.Opened{}, fmt.Errorf("%w: the producer may be open or not: %w", api.ErrUnavailable, unsure)
	}
}

// find returns the state of the producer that r refers to, or the reason to refuse r. The state is nil for a new anonymous
// producer.
func (l *log) find(r api.OpenRequest, namedMax int) (*fragment.ProducerState, error) {
	p := &l.producers
	old := p.Find(r.Name, r.ID)
	switch {
	case l.deleted:
		return nil, fmt.Errorf("log %d: %w", l.id, api.ErrDeleted)
	case l.imports.refusal != nil:
		return nil, l.imports.refusal
	case r.Exclusive && r.Term < l.term():
		return nil, termError(r.Term, l.term())
	case l.generation != r.Generation && !r.Exclusive && r.ID == 0 && (!l.released || r.Generation != 0):
		return nil, &api.FencedError{What: "generation", Have: uint64(r.Generation), Want: uint64(l.generation)}
	case old != nil:
		if r.Epoch != 0 && r.Epoch <= old.Epoch {
			return nil, &api.FencedError{What: "producer epoch", Have: uint64(r.Epoch), Want: uint64(old.Epoch)}
		}
		return old, nil
	case r.Name != "":
		if n := p.NamedLen(); n >= namedMax {
			return nil, &api.LimitError{What: "named producers of a log", Limit: uint64(namedMax), Value: uint64(n) + 1}
		}
		return &fragment.ProducerState{Name: r.Name}, p.AdmitBytes()
	case r.ID == 0:
		return nil, nil
	case r.ID <= p.Dropped() || r.ID > p.Highest(l.attachment):
		return nil, fmt.Errorf("producer %d: %w", r.ID, api.ErrUnknownProducer)
	}
	// The id was given out, but the producer stored nothing in its first epoch.
	return &fragment.ProducerState{ID: r.ID, Epoch: 1}, p.Admit(r.ID)
}

// term returns the highest term that the log has seen. l.mu is held.
func (l *log) term() uint64 { return max(uint64(l.generation.Term()), l.term64) }

func termError(term, present uint64) error {
	return &api.FencedError{What: "term", Have: term, Want: present}
}

// raise is the part of Service.raise that runs under the log's lock. The result is valid once fragment n is durable.
func (l *log) raise(c *chains.Chain, r api.OpenRequest, namedMax int) (o api.Opened, n uint64, again bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.chain != c || l.blocked != nil {
		return o, 0, true, nil
	}
	o.EntryBytesMax = uint32(l.limits.EntryBytesMax)
	o.Codec = l.codec
	if l.released {
		o.Generation = l.generation // writers from before the release stay fenced
		o.Term = l.term()
	}
	old, err := l.find(r, namedMax)
	if err == nil && old == nil && r.Reuse && r.Epoch == 0 {
		if p := l.producers.Reuse(); p != nil { // its state is already durable
			o.ID, o.Epoch, o.Last = p.ID, p.Epoch, p.Last
			return o, 0, false, nil
		}
	}
	// An exclusive writer has already fenced its predecessor, so a refusal would leave the log without one.
	isNew := r.ID == 0 && l.producers.Find(r.Name, 0) == nil
	if err == nil && isNew && !r.Exclusive {
		err = l.checkMemory()
	}
	switch {
	case err != nil:
		return o, l.last, false, err
	case old == nil: // a new anonymous producer needs no durable state
		o.ID, o.Epoch = l.producers.NextID(l.attachment), max(1, r.Epoch)
		return o, 0, false, nil
	}
	next := *old
	if next.ID == 0 {
		next.ID = l.producers.NextID(l.attachment)
	}
	if next.Epoch++; r.Epoch != 0 {
		next.Epoch = r.Epoch
	}
	next.Time = max(next.Time, fragment.Micros(time.Now().UnixMicro())) // not idle
	note := next
	note.Batches = slices.Clone(next.Batches)
	n, err = c.Writer.Note(nil, fragment.LogState{
		Log: l.id, Attachment: l.attachment, End: l.assigned, Time: l.time, Producers: []fragment.ProducerState{note},
	})
	if err != nil {
		return o, 0, true, err
	}
	l.producers.Put(&next)
	l.last, l.lastFence = n, n
	o.ID, o.Epoch, o.Last = next.ID, next.Epoch, next.Last
	if k := len(next.Batches); k > 0 {
		b := next.Batches[k-1]
		o.LastLSN = b.From + fragment.LSN(b.Count) - 1
	}
	return o, n, false, nil
}

// exclude commits a new generation. It blocks appends, waits until the batches in flight are durable or refused, and
// unblocks appends only when the outcome of the proposal is known. If ctx ends earlier, the caller gets an error although
// the generation may still be committed. That is safe: a generation that no writer holds only fences, and the next open
// gets a higher one. With release, all ordinary writers share the new generation.
func (s *Service) exclude(ctx context.Context, l *log, handovers uint64, term uint64, release bool) (fragment.Generation, error) {
	if err := l.gate.lock(ctx); err != nil {
		return 0, err
	}
	if err := l.checkNoHandover(handovers); err != nil {
		l.gate.unlock()
		return 0, err
	}
	if _, err := s.attachGated(ctx, l); err != nil {
		l.gate.unlock()
		return 0, err
	}
	what := "open an exclusive writer"
	if release {
		what = "release an exclusive log"
	}
	return whileDrained(ctx, s, l, what, func() (fragment.Generation, error) {
		g, err := s.newGeneration(l, what, term, release)
		if err == nil && term != 0 {
			err = s.recordTerm(ctx, l, term)
		}
		return g, err
	})
}

// recordTerm puts a term into the bucket, so that a recovery finds it even if its writer never appends. Only an attach
// record can carry it, so a new term begins a new attachment. The caller holds the gate and has blocked appends.
func (s *Service) recordTerm(ctx context.Context, l *log, term uint64) error {
	l.mu.Lock()
	c, recorded := l.chain, l.recorded
	l.mu.Unlock()
	if c != nil && recorded < term {
		if err := s.detach(l, c); err != nil {
			return err
		}
	}
	if _, err := s.attachGated(ctx, l); err != nil {
		return err
	}
	if err := s.flushNow(ctx, l); err != nil {
		return fmt.Errorf("%w: store term %d: %w", api.ErrUnavailable, term, err)
	}
	return nil
}

// clockGenerationMax leaves a term room to count on from any time.
const clockGenerationMax = 0xf000_0000

// nextGeneration chooses the generation of a new exclusive writer. A restored backup does not know which ones were
// given out after it, and their writers may still run. So after a recovery, the count within a term is at least the
// Unix time in seconds. That is above all that counted from 1, and above those of an earlier restore.
func (s *Service) nextGeneration(present fragment.Generation, term uint64) fragment.Generation {
	next := fsm.NextGeneration(present, uint32(min(term, math.MaxUint32)))
	skips := false
	s.meta.View(func(m *fsm.State) { skips = m.SkipsGenerations() })
	if !skips {
		return next
	}
	count := min(max(time.Now().Unix(), 0), clockGenerationMax)
	return max(next, fragment.Generation(next.Term())<<32|fragment.Generation(count))
}

// newGeneration commits the log's next generation. The caller holds the gate and has blocked appends.
func (s *Service) newGeneration(l *log, what string, term uint64, release bool) (fragment.Generation, error) {
	l.mu.Lock()
	attachment, present, exclusive := l.attachment, l.generation, l.exclusive()
	presentTerm := l.term()
	l.mu.Unlock()
	if !release && term < presentTerm {
		return 0, termError(term, presentTerm)
	}
	next := s.nextGeneration(present, term)
	command := fsm.NewOpenExclusive(l.id, attachment, next)
	if term > math.MaxUint32 {
		command.GetOpenExclusive().Term64 = term
	}
	if release {
		if !exclusive {
			return present, nil // another call was faster
		}
		command = fsm.NewReleaseExclusive(l.id, attachment, next)
	}
	r, err := s.meta.ProposeUntilKnown(command)
	if stale, ok := errors.AsType[*fsm.StaleError](err); ok && stale.What == "generation" && stale.Have == uint64(next) {
		err = nil // an earlier attempt succeeded: only the log's writer proposes generations
	} else if err == nil {
		next = r.Generation
	}
	switch {
	case err == nil:
		l.mu.Lock()
		defer l.mu.Unlock()
		l.generation, l.released = next, release
		if term > math.MaxUint32 {
			l.term64 = term
		}
		return next, nil
	case errors.Is(err, fsm.ErrNotFound):
		s.logs.forget(l) // waiting calls must learn that the log is deleted
	case errs.Has[*fsm.ChainStateError](err), errs.Has[*fsm.StaleError](err):
		return 0, fmt.Errorf("%w: %s: the log is moving to another writer: %w", api.ErrUnavailable, what, err)
	}
	return 0, fmt.Errorf("%s: %w", what, metadata.Harmless(metadata.Refusal(err)))
}
