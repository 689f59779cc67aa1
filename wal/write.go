package wal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/producers"
)

// write is one append on its way into a chain: batches of a log and a change of its state, which
// are stored together or not at all. Every front end's append becomes one.
type write struct {
	batches []fragment.Batch
	change  producers.ProtocolChange
	ready   int // see api.AppendRequest.ReadyBytes
	times   timestamps
	done    func(api.Ack, error)

	// check applies the rules of the append's protocol, under the log's lock. It may run several
	// times. It stores and publishes nothing, but may set change, ack and err.
	check func(*write) verdict
	// stored, if set, updates what check looks at. It runs under the same lock, once the chain has the batches.
	stored func(*write)
	ifTail fragment.LSN
	// imported is the stamp with which an importer's batch has arrived; nil for any other write.
	imported  *fragment.Stamp
	endsTxn   bool
	committed bool              // the chain has the batches
	single    [1]fragment.Batch // backs batches for a single batch, which saves an allocation

	// pipelined says that the caller has further writes, which wait until this one is taken or decided.
	pipelined bool
	// confirmLater, if set, must still confirm a refusal: see Service.confirmFor.
	confirmLater *metadata.Client
	// queued is when the write reached this node, if it has waited in a queue since; otherwise zero.
	queued time.Time

	ack     api.Ack
	err     error
	log     *log
	journal *chains.Chain // the journal chain that took the batches; nil: none did

	metrics        *metrics
	trace          *appendTrace
	arrived        time.Time
	entries, bytes int
}

// verdict is the result of write.check. An answer or a refusal counts only once the metadata have
// confirmed that this node writes the log.
type verdict int

const (
	verdictStore  verdict = iota
	verdictAnswer         // ack and err are the answer, once all that the log has taken is durable
	verdictRefuse         // err is the answer, at once
	verdictDefer          // err tells the caller what to do first
)

// submit counts a write, and hands it to send. If that returns nil, w.done gets the answer.
func (s *Service) submit(ctx context.Context, w *write, send func() error) error {
	m := s.metrics
	w.metrics, w.trace, w.arrived = m, traceOf(ctx), time.Now()
	for _, b := range w.batches {
		if w.bytes += b.Len(); b.Len() > 0 {
			w.entries += b.Count()
		}
	}
	if m.waiting.Add(1) == 1 {
		m.progress.Store(int64(w.arrived.Sub(m.start)))
	}
	err := s.admit()
	if err == nil {
		w.times = s.times.examine(s.meta, w.batches)
		err = send()
	}
	switch {
	case err == nil:
		m.inFlight.Add(int64(w.bytes)) // if the answer came first, this brings the count back up
		// The check may refer to the request, which no budget counts once its caller has given up.
		w.check = nil
	case err == errWouldWait: // the caller submits it again
		m.waiting.Add(-1)
	default:
		m.answered(w.arrived, err)
	}
	return err
}

// offer attaches the log of a write and tries it there, until it is taken or answered.
func (s *Service) offer(ctx context.Context, w *write) error {
	l, handovers := w.log, w.log.handoverCount()
	var sure *chains.Chain // confirmed as the log's chain at some moment since the call began
	for {
		c, err := s.attached(ctx, l, handovers)
		if err != nil {
			return err
		}
		if err := s.checkDepth(w); err != nil {
			return err
		}
		if err := s.chains.Reserve(ctx, c, l.id, w.storedBytes()); err != nil {
			if !c.Alive() && ctx.Err() == nil {
				continue
			}
			if errs.Has[*api.BusyError](err) {
				return err
			}
			return fmt.Errorf("%w: the buffer of entries that are not durable yet is full: %w", api.ErrUnavailable, err)
		}
		switch d, err := w.decide(c, c == sure); d {
		case decidedTaken, decidedAnswered:
			return err
		case decidedOver:
			if err != nil {
				s.chains.Over(c, err) // and look for the next chain
			}
		case decidedUnsure:
			ok, err := s.confirmFor(ctx, w, c)
			if err != nil {
				return err
			}
			if ok {
				sure = c
			}
		case decidedBlocked:
			if err := s.awaitUnblocked(ctx, l); err != nil {
				return err
			}
		case decidedKeyless:
			if err := s.loadKey(ctx, l, true); err != nil {
				return err
			}
		case decidedUnmarked:
			if err := (participant{s}).writeOwedMarkers(ctx, l); err != nil {
				return err
			}
		case decidedEntering, decidedMisplaced:
			if err := s.prepare(ctx, l, c, d); err != nil {
				return err
			}
		}
	}
}

// offerNow is offer, but returns errWouldWait if the log is not ready.
func (s *Service) offerNow(ctx context.Context, id fragment.LogID, w *write) (err error) {
	if w.log, err = s.logs.acquireHere(id); err != nil {
		return errWouldWait // leave the lookup to Append
	}
	defer w.log.release()
	c := w.log.currentChain()
	if c == nil || !c.Alive() || w.log.isBlocked() {
		return errWouldWait
	}
	if s.checkDepth(w) != nil {
		return errWouldWait // leave the refusal to Append
	}
	if err := s.chains.Reserve(ctx, c, id, w.storedBytes()); errs.Has[*api.BusyError](err) {
		return err
	} else if err != nil {
		return errWouldWait
	}
	switch d, err := w.decide(c, false); {
	case d == decidedTaken, d == decidedAnswered:
		return err
	case d == decidedKeyless && s.loadKey(ctx, w.log, false) == nil:
		return s.offerNow(ctx, id, w)
	}
	return errWouldWait
}

// decide commits a write, answers it, or says why it must be retried. The write has its bytes reserved on c, and keeps them
// only if it is taken, or its answer waits for c. sure means that the log was on c, and c was open, at some moment since the
// write arrived, or that w.confirmLater will tell.
func (w *write) decide(c *chains.Chain, sure bool) (d decided, err error) {
	l, reserved := w.log, w.storedBytes()
	waits := false
	defer func() {
		if d != decidedTaken && !waits {
			c.Writer.Unreserve(reserved)
		}
	}()
	l.mu.Lock()
	defer l.mu.Unlock()
	if d, err := l.obstacle(c); d != decidedTaken {
		return d, err
	}
	if len(w.batches) > 0 && l.lacksKeyLocked() {
		return decidedKeyless, nil
	}
	if !w.endsTxn && l.owesMarkers() {
		return decidedUnmarked, nil
	}
	w.ack, w.err = api.Ack{}, nil
	v := w.admit()
	if v == verdictStore {
		if err := w.admitProducer(); err != nil {
			v, w.err = verdictRefuse, err
		}
	}
	switch {
	case v == verdictStore:
		return w.commit(c)
	case v == verdictDefer:
		return decidedAnswered, w.err
	case !sure:
		return decidedUnsure, nil
	case w.confirmLater != nil && w.err != nil:
		return decidedAnswered, w.refuseOnceConfirmed(c, v)
	case v == verdictRefuse:
		return decidedAnswered, w.err
	}
	if c.Journaled() && w.ack.To > l.read.Uploaded() {
		w.ack.Durability = api.DurabilityJournal
	}
	now, err := c.Writer.AfterCommit(l.last, waitingAnswer{w, c, reserved})
	switch {
	case now:
		w.Settled(nil)
	case err != nil:
		return decidedOver, err
	default:
		waits = true
	}
	return decidedAnswered, nil
}

// waitingAnswer is a write that is not stored, and whose answer waits for the chain. It keeps its buffer space, because
// clients repeat their batches for as long as a store hangs, and nothing else would bound those.
type waitingAnswer struct {
	*write
	chain    *chains.Chain
	reserved int
}

// Settled implements segment.Waiter.
func (a waitingAnswer) Settled(err error) {
	a.chain.Writer.Unreserve(a.reserved)
	a.write.Settled(err)
}

// commit stamps the batches and hands them to the chain with the change of state. Readers get them
// when the bucket has them (logTable.durable), or the journals do (Settled). The log's lock is held.
func (w *write) commit(c *chains.Chain) (decided, error) {
	l, clock := w.log, time.Now()
	state := fragment.LogState{Log: l.id, Attachment: l.attachment, End: l.assigned, Time: l.time}
	for _, b := range w.batches {
		state.Time = max(state.Time, w.stampTime(clock))
		b.Stamp(fragment.Stamp{Log: l.id, Attachment: l.attachment, Epoch: c.Epoch, From: state.End, Time: state.Time})
		state.End = b.To()
	}
	plain := w.batches
	stored, err := l.encrypt(plain)
	if err != nil {
		w.unstamp(plain)
		return decidedAnswered, err
	}
	w.committed = true
	w.batches = stored // before the chain has the write, which it may settle at once
	w.ack = api.Ack{From: l.assigned, To: state.End, Time: state.Time}
	if c.Journaled() {
		w.journal, w.ack.Durability = c, api.DurabilityJournal
	}
	l.protocols.Record(&w.change, w.ack, &state)
	n, err := c.Writer.Append(segment.Write{State: state, Batches: w.batches, Bound: w.times.bound(state.Time), Ready: w.ready, Done: w.trace.waiter(c, w)})
	if err != nil {
		w.unstamp(plain)
		w.batches, w.journal = plain, nil
		w.committed = false
		return decidedOver, err
	}
	l.assigned, l.time, l.last = state.End, state.Time, n
	l.countLocked(clock, uint64(w.entries), w.bytes)
	c.Taken.Add(uint64(w.bytes))
	effects := l.protocols.Apply(&state)
	if effects.Closed {
		l.read.Wake() // the tail may never move again
	}
	if effects.Evicted {
		w.metrics.evicted.Add(1)
	}
	if w.stored != nil {
		w.stored(w)
	}
	if !l.keyID.IsZero() {
		w.single[0] = fragment.Batch{} // only the encrypted copy counts against the buffer
	}
	return decidedTaken, nil
}

// Settled implements segment.Waiter. Readers get the batches before the client gets its answer.
func (w *write) Settled(err error) {
	ack, m := w.ack, w.metrics
	if err != nil {
		ack, err = api.Ack{}, overError(err)
	} else if err = w.err; w.journal != nil {
		w.log.mu.Lock()
		if w.log.chain == w.journal {
			w.log.read.PublishTxns(w.change.Txns, false)
			w.log.read.PublishCommitted(w.batches, ack.To)
		}
		w.log.mu.Unlock()
	}
	if err == nil && w.change.Closes() {
		w.log.read.PublishClosed(ack.To)
	}
	m.inFlight.Add(-int64(w.bytes))
	switch {
	case err != nil:
	case !w.committed:
		m.repeats.Add(1)
	default:
		m.batches.Add(uint64(len(w.batches)))
		m.entries.Add(uint64(w.entries))
		m.bytes.Add(uint64(w.bytes))
	}
	m.answered(w.arrived, err)
	w.done(ack, err)
}

// decided says what became of a batch.
type decided int

// obstacle returns why the log cannot take an append on c now, or decidedTaken if it can. l.mu is held.
func (l *log) obstacle(c *chains.Chain) (decided, error) {
	switch {
	case l.deleted:
		return decidedAnswered, fmt.Errorf("log %d: %w", l.id, api.ErrDeleted)
	case l.blocked != nil:
		return decidedBlocked, nil
	case l.chain != c:
		return decidedOver, nil
	case c.Journaled() && !l.wantsJournal, l.imports.outdated():
		return decidedMisplaced, nil
	case l.entering:
		return decidedEntering, nil
	}
	return decidedTaken, nil
}

// prepare waits for what a log on a journal chain needs before it takes batches.
func (s *Service) prepare(ctx context.Context, l *log, c *chains.Chain, d decided) (err error) {
	ctx, cancel := context.WithTimeout(ctx, metadata.Timeout)
	defer cancel()
	if d == decidedEntering {
		err = s.awaitDurable(ctx, l)
	} else {
		err = s.move(ctx, l)
	}
	if over := c.Writer.Err(); over != nil {
		s.chains.Over(c, over)
		return nil // the caller looks for the next chain
	}
	if err == nil || errors.Is(err, api.ErrNotFound) || errors.Is(err, api.ErrMoved) {
		return err
	}
	return apiError(err)
}

// awaitUnblocked waits until appends to a log are no longer blocked.
func (s *Service) awaitUnblocked(ctx context.Context, l *log) error {
	l.mu.Lock()
	blocked := l.blocked
	l.mu.Unlock()
	if blocked == nil {
		return nil
	}
	select {
	case <-blocked:
		return nil
	case <-s.Failed():
		return fmt.Errorf("%w: %w", api.ErrUnavailable, s.Err())
	case <-s.tasks.Context().Done():
		return api.ErrClosed
	case <-ctx.Done():
		return fmt.Errorf("%w: the log is being handed over, or opened for an exclusive writer: %w", api.ErrUnavailable, ctx.Err())
	}
}

// overError converts the error of a chain that ended before an append, or the state that an answer depends on, was durable.
// If the client sends the identical batch again, the committed seal determines the answer.
func overError(err error) error {
	if errors.Is(err, segment.ErrClosed) {
		return fmt.Errorf("%w: %w", api.ErrUncertain, err)
	}
	return fmt.Errorf("%w: %w", api.ErrMoved, err)
}
