package wpd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/txn"
)

// Conditional is an append that expects a tail: see Client.AppendIf.
type Conditional struct {
	// Entries holds 1 to 1,000 entries, whose LSN and Time are ignored. Together they may have at most 1,000,000
	// bytes, counting 12 extra bytes for each entry and header.
	Entries []Entry
	// IfTail is the LSN that the first entry must get: 1 in a new log, and otherwise Ack.To of the last append, or
	// Reader.Position at the end of a read. It is required.
	IfTail LSN
	// ID distinguishes a retry of this append from another append, even one with equal entries. It is required: 1 to
	// 128 bytes of UTF-8 that no other append uses, such as a UUID or rand.Text(). The first entry gets it as the
	// header "wpd.id", and the number of entries as "wpd.count" if there are several.
	ID string
	// Create, unless nil, lets a missing log count as empty. It is created with this configuration if IfTail is 1.
	// An existing log keeps its own, as with CreateOrOpen.
	Create *LogConfig
	// IfLog, unless 0, refuses the append with ErrDeleted unless the log has this ID. Without it, a log that was
	// created again under the name accepts the append if its tail matches, even if the deleted log had stored it.
	IfLog LogID
	// Origin, unless empty, is what Log.CheckOrigin returned before you obtained IfTail. It implies IfLog, and refuses
	// the append if a recovery has since lost entries before IfTail. Without it, IfTail could then match a tail that
	// follows entries that you never saw.
	Origin string
}

// AppendIf appends entries to the named log, all or none, if its tail is a.IfTail. It needs no
// Writer. The call survives a node failure.
//
// It may be repeated with the same a at any time, also by another process. The log stores the entries once, and every
// repeat gets the original LSNs. The call may have created the log even if it fails. Errors:
//
//   - *TailError: the tail is not a.IfTail. Neither this call nor an earlier one has stored the
//     entries.
//   - ErrUncertain: they may be stored. Repeat the call to learn the outcome.
//   - *TrimmedError: the tail has passed IfTail, and a trim or compaction has removed the entry there. It is no
//     longer possible to tell whether that entry came from this append. Repeating the call will not store it.
//   - ErrDeleted: the log is gone, with whatever it had stored.
//   - ErrOtherLog: Origin is another cluster's, or a recovery has lost entries before IfTail. Rebuild your state.
//     Do the same after the ErrInvalid that is returned for an Origin from a different recovery of the same backup.
//   - Otherwise this call has stored no entry: ErrNotFound; ErrInvalid, also if the ID is at IfTail with other entries;
//     ErrLogClosed; *FencedError (the log is exclusive); *LimitError; ErrUnavailable.
func (c *Client) AppendIf(ctx context.Context, name string, a Conditional) (Ack, error) {
	if err := c.check(); err != nil {
		return Ack{}, err
	}
	if err := checkNotCopied(a.Entries...); err != nil {
		return Ack{}, err
	}
	r := logservice.Conditional{Name: name, IfTail: a.IfTail, ID: a.ID, Create: a.Create, IfLog: a.IfLog}
	for _, e := range a.Entries {
		r.Entries = append(r.Entries, fragment.Entry{Headers: e.Headers, Data: e.Data})
	}
	if err := c.requireOrigin(&r, a.Origin); err != nil {
		return Ack{}, err
	}
	_, ack, err := c.service.AppendIf(ctx, r)
	if lost, ok := errors.AsType[*BeyondTailError](err); ok && lost.Restored {
		err = fmt.Errorf("log %q: %w: %w", name, ErrOtherLog, err)
	}
	if retries.DeduplicatedAppend.Retries(err) && ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
		err = fmt.Errorf("%w: %w", err, ctx.Err())
	}
	if err != nil {
		return Ack{}, limitError(err)
	}
	return Ack{From: ack.From, To: ack.To, Time: timeOf(ack.Time), Durability: ack.Durability}, nil
}

// requireOrigin makes a request depend on the log and the incarnation of an origin, unless that is empty.
func (c *Client) requireOrigin(r *logservice.Conditional, text string) error {
	if text == "" {
		return nil
	}
	cluster := c.service.ClusterID()
	o, err := parseOrigin(text)
	switch {
	case err != nil:
		return err
	case o.cluster != cluster:
		return fmt.Errorf("%w: it was built in cluster %s, and this is cluster %s", ErrOtherLog, o.cluster, cluster)
	case r.IfLog != 0 && r.IfLog != o.log:
		return fmt.Errorf("%w: IfLog is %d, but Origin is that of log %d", ErrInvalid, r.IfLog, o.log)
	}
	r.IfLog = o.log
	r.Incarnation = o.incarnation
	return nil
}

// Atomic is an append to several logs: see Client.AppendAtomic.
type Atomic struct {
	// Parts holds at most 256 parts, one for each log. Together they may have at most 100,000 entries and
	// headers, and at most 10 MiB, counting 12 extra bytes for each entry and header.
	Parts []Part

	// ID makes the append safe to repeat, even from another process. The cluster remembers the last
	// Sequence that an ID has committed, and returns the same LSNs if it is repeated. Use one ID for
	// each writer and increment Sequence, or one ID for each append.
	ID       string
	Sequence uint64
}

// Part is what an Atomic appends to one log.
type Part struct {
	Log     *Log    // may be nil if there is a Writer
	Entries []Entry // their LSN and Time are ignored
	// IfTail refuses the whole append unless the first entry gets this LSN; 0: no condition. Take it from
	// Reader.Position at the end of a read: markers and aborted entries move the tail too.
	IfTail LSN
	// Writer is the log's exclusive Writer, without which an exclusive log refuses the part.
	// If a newer Writer has fenced it, the whole append fails with *FencedError, and the Writer
	// ends.
	//
	// The part follows the Writer's earlier appends, and its later ones wait for the outcome. If ctx ends
	// after the append was sent, the call returns ErrUncertain and the append continues, as the Writer's own
	// appends do. A refusal counts for StopOnError. Writer.Stored does not count the entries.
	Writer *Writer
}

// AppendAtomic appends to several logs in one transaction, and returns an Ack for each part. Readers get all
// entries or none. Each log also uses one LSN for the transaction's marker.
//
// For a part with a Writer, the marker is at Ack.To, and is stored before the call succeeds and before the Writer's
// next append. So that append gets the LSN Ack.To+1. This holds only after the program has read the log to its end
// with Linearizable, because markers from a previous writer can still arrive until then.
//
// The call survives a node failure, and stores nothing twice. After ErrUncertain the entries may be stored: if
// there is an ID, repeat the call. After any other error, this call has committed nothing: *TailError,
// *SequenceError (the ID is past Sequence, or has used it for other entries), *FencedError (a log has an
// exclusive writer that is not the part's Writer), *LimitError, ErrDeleted, ErrInvalid,
// ErrUnavailable, or the error that has ended a part's Writer. ErrStored says that the Sequence was committed
// before, and that a log of the call is deleted or has no usable key.
func (c *Client) AppendAtomic(ctx context.Context, a Atomic) (_ []Ack, err error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	r := api.AtomicRequest{ID: a.ID, Sequence: a.Sequence}
	finished := func() {}
	if a.ID == "" {
		r = c.atomicIDs.take()
		anonymous := r
		finished = func() { c.atomicIDs.put(anonymous) }
	}
	turns := turnsOf(a.Parts)
	r.Parts, err = c.atomicParts(a)
	if err == nil {
		_, err = txn.CheckAtomic(r)
	}
	if err != nil {
		finished()
		turns.refuse(err)
		return nil, err
	}
	var stored []api.Ack
	if len(turns) == 0 {
		stored, err = c.service.AppendAtomic(ctx, r)
		finished()
	} else {
		call := &writersAtomic{client: c, request: r, turns: turns, mayRepeat: a.ID != "", finished: finished}
		stored, err = call.run(ctx)
	}
	var acks []Ack
	for _, x := range stored {
		acks = append(acks, Ack{From: x.From, To: x.To, Time: timeOf(x.Time), Durability: x.Durability})
	}
	return acks, c.explain(err)
}

// atomicParts returns the parts of an append's request. They share the entries' bytes.
func (c *Client) atomicParts(a Atomic) (parts []api.AtomicPart, _ error) {
	if a.ID == "" && a.Sequence != 0 {
		return nil, fmt.Errorf("%w: an atomic append with a Sequence needs an ID", ErrInvalid)
	}
	for i, p := range a.Parts {
		log, w := p.Log, p.Writer
		if log == nil && w != nil {
			log = w.handle
		}
		switch {
		case log == nil || log.client != c:
			return nil, fmt.Errorf("%w: part %d of the atomic append has no log of this client", ErrInvalid, i+1)
		case w == nil:
		case w.client != c || w.log != log.id:
			return nil, fmt.Errorf("%w: part %d of the atomic append has a Writer of another log or client", ErrInvalid, i+1)
		case !w.exclusive:
			return nil, fmt.Errorf("%w: the Writer of part %d of the atomic append is not exclusive; open it with Exclusive, or give only the Log", ErrInvalid, i+1)
		}
		if err := checkNotCopied(p.Entries...); err != nil {
			return nil, fmt.Errorf("part %d of the atomic append: %w", i+1, err)
		}
		part := api.AtomicPart{Log: log.id, IfTail: p.IfTail}
		if w != nil {
			w.mu.Lock()
			part.Generation = w.pipeline.generation
			w.mu.Unlock()
		}
		for _, e := range p.Entries {
			part.Entries = append(part.Entries, fragment.Entry{Headers: e.Headers, Data: e.Data})
		}
		parts = append(parts, part)
	}
	return parts, nil
}

// atomicIDs are the ids that a client has made up and is not using, each with its last sequence. A new id
// costs a write to the bucket.
type atomicIDs struct {
	mu   sync.Mutex
	free []api.AtomicRequest
}

func (p *atomicIDs) take() (r api.AtomicRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.free) - 1; n >= 0 {
		r, p.free = p.free[n], p.free[:n]
	} else {
		r.ID = txn.AnonymousPrefix + rand.Text()
	}
	r.Sequence++
	return r
}

func (p *atomicIDs) put(r api.AtomicRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = append(p.free, r)
}

// An atomic append does not travel through a Writer's pipeline. To keep its place among the Writer's appends, it
// queues a batch without entries. It is sent when that batch is at the front and nothing is in flight, and the
// Writer sends nothing more until the append has its outcome.

// turn is the place of an atomic append at one Writer.
type turn struct {
	writer *Writer
	batch  *batch // settled when the append has its outcome, or with the error for which the writer refuses it
}

type turns []turn

// turnsOf returns a turn for each part with a Writer. None is queued yet.
func turnsOf(parts []Part) (all turns) {
	for _, p := range parts {
		if p.Writer != nil {
			all = append(all, turn{p.Writer, &batch{ifTail: p.IfTail, turn: make(chan struct{}, 1), done: make(chan struct{})}})
		}
	}
	return all
}

// refuse tells the writers of an append that was not queued.
func (all turns) refuse(err error) {
	for _, t := range all {
		if t.writer.stopOnError { // a name is no reason to stop, because Stored does not count atomic appends
			_ = t.writer.refuse(err) // the caller has the error
		}
	}
}

// holdsAWriter reports whether later appends of some writer still wait for the outcome.
func (all turns) holdsAWriter() bool { return slices.ContainsFunc(all, turn.isQueued) }

func (t turn) isQueued() bool {
	t.writer.mu.Lock()
	defer t.writer.mu.Unlock()
	return !t.batch.settled
}

func (t turn) queue() {
	w := t.writer
	w.mu.Lock()
	defer w.mu.Unlock()
	err := w.err
	if err == nil && t.batch.conditional() {
		err = w.failedCondition.refusal
	}
	if err != nil {
		w.settleLocked(t.batch, api.Ack{}, err)
		return
	}
	t.batch.round = w.failures.round
	w.batcher.push(t.batch)
	w.signal()
}

// await returns nil when the writer's earlier appends have their outcome, or else why the append cannot follow them.
func (t turn) await(ctx context.Context) error {
	select {
	case <-t.batch.turn:
		return nil
	case <-t.batch.done:
		return t.batch.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// yieldToAtomicLocked reports whether an atomic append is next, and lets it begin once nothing is in flight.
func (w *Writer) yieldToAtomicLocked() bool {
	queue := w.batcher.queue
	if len(queue) == 0 || queue[0].turn == nil {
		return false
	}
	if w.pipeline.idle() {
		select {
		case queue[0].turn <- struct{}{}:
		default:
		}
	}
	return true
}

// end lets the writer go on after the append's outcome, or stops it.
func (t turn) end(outcome error) {
	w, c := t.writer, &t.writer.batcher
	w.mu.Lock()
	defer w.mu.Unlock()
	if t.batch.settled {
		return
	}
	refused := outcome != nil && !errors.Is(outcome, ErrStored)
	mayArriveLater := errors.Is(outcome, ErrUncertain) // it would then follow the writer's later entries
	from := slices.Index(c.queue, t.batch)
	to := from + 1
	if mayArriveLater || refused && w.stopOnError {
		stopped := cmp.Or(w.client.refusal(), stoppedBy(outcome))
		w.stopLocked(stopped)
		c.closeBatch()
		for _, later := range c.queue[to:] {
			w.settleLocked(later, api.Ack{}, stopped)
		}
		to = len(c.queue)
	}
	c.queue = slices.Delete(c.queue, from, to)
	w.settleLocked(t.batch, api.Ack{}, outcome)
	w.signal()
}

// writersAtomic is an atomic append whose parts name Writers.
type writersAtomic struct {
	client    *Client
	request   api.AtomicRequest
	turns     turns
	mayRepeat bool   // an earlier call may have committed the request
	finished  func() // is called once, when the request is no longer sent
}

// run makes the append. If ctx ends after it was sent, it goes on for as long as one of its writers waits for it.
func (a *writersAtomic) run(ctx context.Context) ([]api.Ack, error) {
	if err := a.awaitTurns(ctx); err != nil {
		a.end(err)
		return nil, err
	}
	copyEntries(a.request)
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var acks []api.Ack
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer cancel()
		acks, err = a.send(sending)
		a.end(err)
	}()
	select {
	case <-done:
		return acks, err
	case <-ctx.Done():
	}
	for _, t := range a.turns {
		t.writer.abandon(t.batch)
	}
	go func() {
		for _, t := range a.turns {
			<-t.batch.done
		}
		cancel()
	}()
	return nil, fmt.Errorf("atomic append: %w: %w", ErrUncertain, ctx.Err())
}

func (a *writersAtomic) awaitTurns(ctx context.Context) error {
	a.client.atomicOrder.Lock()
	for _, t := range a.turns {
		t.queue()
	}
	a.client.atomicOrder.Unlock()
	for _, t := range a.turns {
		err := t.await(ctx)
		if err != nil && !a.asksDespite(err) {
			return err
		}
	}
	return ctx.Err()
}

func (a *writersAtomic) end(outcome error) {
	a.finished()
	for _, t := range a.turns {
		t.end(outcome)
	}
}

// send repeats the request until it has a final answer, or no writer waits for one.
func (a *writersAtomic) send(ctx context.Context) (acks []api.Ack, _ error) {
	policy := retries.DeduplicatedAppend.OnRetry(a.checkAwaited).AfterUnknown(txn.AfterDoubt)
	err := policy.Call(ctx, func() (err error) {
		acks, err = a.attempt(ctx)
		return err
	})
	return acks, err
}

// checkAwaited returns the error of the last attempt if the client is closed, or no writer waits for another attempt.
func (a *writersAtomic) checkAwaited(last error) error {
	if a.client.refusal() != nil || !a.turns.holdsAWriter() {
		return last
	}
	return nil
}

// attempt sends the request once.
func (a *writersAtomic) attempt(ctx context.Context) ([]api.Ack, error) {
	acks, err := a.client.service.AppendAtomic(ctx, a.request)
	if txn.WriterFenced(err) {
		// The error does not name its log, and several writers may be fenced.
		ctx, cancel := context.WithTimeout(ctx, fenceCheckWait)
		defer cancel()
		a.endFencedWriters(ctx)
	}
	return acks, err
}

// asksDespite reports whether the request is sent although a writer has ended with err. The log refuses the part
// of an old generation anyway, and only the coordinator knows the LSNs of a repetition.
func (a *writersAtomic) asksDespite(err error) bool { return a.mayRepeat && txn.WriterFenced(err) }

// endFencedWriters asks which writers are fenced. Without an answer, such a writer ends at its next append.
func (a *writersAtomic) endFencedWriters(ctx context.Context) {
	if a.client.check() != nil {
		return // the client is closed
	}
	writers := make([]*Writer, len(a.turns))
	claims := make([]logservice.Claim, len(a.turns))
	for i, t := range a.turns {
		writers[i] = t.writer
		claims[i], _ = t.writer.claim() // without the producer, it still covers the log
	}
	_, _ = a.client.checkWriters(ctx, writers, claims, true) // it ends them
}

// copyEntries gives a request its own bytes, because the caller may reuse its entries while the append goes on.
func copyEntries(r api.AtomicRequest) {
	for _, p := range r.Parts {
		for i := range p.Entries {
			e := &p.Entries[i]
			e.Data = bytes.Clone(e.Data)
			e.Headers = slices.Clone(e.Headers)
			for j, h := range e.Headers {
				e.Headers[j].Value = bytes.Clone(h.Value)
			}
		}
	}
}
