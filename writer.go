package wpd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/inflight"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// closeWait is how long Close waits for the outcome of the batches in flight. It is much longer
// than a failover: a lease of 3 s, an election, and the sealing of a chain.
const closeWait = 30 * time.Second

// closeProducerWait is how long Close waits for the service to take the producer back.
const closeProducerWait = time.Second

// Writer appends entries to a log. It is one producer: its entries appear in the log in the order
// of its calls, each exactly once. Entries of concurrent and of asynchronous appends share batches.
// It is safe for concurrent use.
//
// A batch whose outcome is unknown is sent again, unchanged, for as long as the writer is open. If
// a call's ctx ends first, its entries are not withdrawn, and the call returns ErrUncertain. Flush then
// waits for their outcome, and reports a failure.
//
// The writer ends when a newer writer takes over (*FencedError), the log is deleted (ErrDeleted), its
// named producer is deleted or has expired (ErrUnknownProducer), the service is closed (ErrClosed), or
// its last acknowledged entries are lost (*DataLossError). A writer with ProducerID or StopOnError also
// ends at a refused entry (ErrStopped). All further appends then return that error.
// Use Done and Err to detect this without appending.
type Writer struct {
	// What each append uses stands together, from here to failures. With many writers it is rarely in the CPU's caches.
	client  *Client
	log     LogID
	limits  fragment.Limits
	tracer  *tracing.Tracer // nil: it does not trace
	stopped chan struct{}   // closed when err is set
	budget  inflight.Budget // this writer's; the client has another for all writers

	mu       sync.Mutex // guards the fields up to failedCondition, and the batches in them
	batcher  batcher
	err      error // why the writer takes no more appends
	failures failures
	pipeline pipeline
	latency  time.Duration // from sending a batch to its acknowledgement, smoothed

	asyncValues []*batch // the results that large values of AppendValueAsync still lack, the oldest first

	failedCondition failedCondition // only set while failures has an error

	service   logservice.Service
	stored    uint64
	linger    time.Duration // lingerAdaptive: follows latency
	exclusive bool
	closable  bool // Close gives the producer back

	stopOnError   bool
	stopOnRefusal bool // see stopsAt

	handle *Log

	wake   chan struct{} // tells run that there may be work
	timer  *time.Timer   // calls lingered when the open batch has lingered long enough
	cancel context.CancelFunc
	ended  chan struct{} // closed when run has returned

	watchOnce  sync.Once
	closeBegun atomic.Bool
	closed     chan struct{} // closed once closeErr is set
	closeErr   error

	spanClosers sync.WaitGroup // see recordedSpan.close; none is added once err is set

	values   valueSpans
	openedAt LSN // the log's tail when the writer was opened

}

func openWriter(ctx context.Context, l *Log, o writerOptions) (*Writer, error) {
	if len(o.name) > producerNameMax {
		return nil, &LimitError{What: "producer name bytes", Limit: producerNameMax, Value: uint64(len(o.name))}
	}
	if o.codec > fragment.CodecZstd {
		return nil, fmt.Errorf("%w: unknown %v", ErrInvalid, o.codec)
	}
	service := l.client.service
	reuse := o.name == ""
	opened, err := service.OpenProducer(ctx, api.OpenRequest{Log: l.id, Name: o.name, Exclusive: o.exclusive, Term: o.term, Reuse: reuse, Generation: o.generation})
	if err != nil {
		return nil, err
	}
	if o.inFlight <= 0 {
		o.inFlight = inFlightBytesDefault
	}
	limits := fragment.Limits{EntryBytesMax: int(opened.EntryBytesMax)}
	if limits.EntryBytesMax == 0 {
		limits.EntryBytesMax = fragment.EntryBytesDefault
	}
	running, cancel := context.WithCancel(context.WithoutCancel(ctx))
	w := &Writer{
		client: l.client, service: service, log: l.id,
		closable: reuse && opened.Closable, exclusive: o.exclusive, linger: o.linger, limits: limits,
		tracer: l.client.tracer.Load(), handle: l, stopOnError: o.stopOnError, openedAt: opened.Tail,
		stopOnRefusal: o.name != "" && !o.continueOnError,

		wake: make(chan struct{}, 1), cancel: cancel, ended: make(chan struct{}), closed: make(chan struct{}),
		stopped: make(chan struct{}),
		batcher: batcher{limits: limits, inFlight: o.inFlight, half: halfOf(o.inFlight), deep: opened.DeepPipeline},
		pipeline: pipeline{
			id: opened.ID, name: o.name, epoch: opened.Epoch, generation: opened.Generation,
			codec: cmp.Or(o.codec, opened.Codec), seq: opened.Last + 1, deep: opened.DeepPipeline,
		},
	}
	w.budget.Raise(o.inFlight)
	if o.generation != 0 {
		w.exclusive = true
		w.pipeline.generation = o.generation
	}
	if o.name != "" { // the entries of a reused anonymous producer are those of earlier writers
		w.stored = opened.Last
		if opened.LastLSN != 0 { // the caller relies on these entries as on acknowledged ones
			w.pipeline.acked, w.pipeline.lastAck = opened.Last, api.Ack{From: opened.LastLSN, To: opened.LastLSN + 1}
		}
	}
	w.timer = time.AfterFunc(time.Hour, w.lingered)
	w.timer.Stop()
	if err := l.client.register(w); err != nil {
		cancel()
		return nil, err
	}
	l.client.budget.Raise(o.inFlight)
	go w.run(running)
	return w, nil
}

const producerNameMax = 255

// Append appends one entry and returns its LSN, once it is durable. data is copied.
//
// An error that matches ErrUncertain means that the outcome is unknown; if ctx ended, it also
// matches ctx.Err(). ErrStored means that the entry is stored, but its LSN is unknown. After any
// other error, the entry is not in the log and never will be:
//
//   - *BusyError and ctx.Err(): the writer's or the client's buffer stayed full until the deadline,
//     because the service is slower than the appends, or unavailable.
//   - ctx.Err() alone: ctx was cancelled before the entry was buffered.
//   - *LimitError (the entry is too large), *TailError (IfTail), *FencedError, *SequenceError,
//     *DataLossError, ErrUnknownProducer (only with a name), ErrDeleted, ErrClosed, ErrStopped.
func (w *Writer) Append(ctx context.Context, data []byte, opts ...AppendOption) (LSN, error) {
	if len(opts) > 0 {
		ack, err := w.AppendBatch(ctx, []Entry{{Data: data}}, opts...)
		return ack.From, err
	}
	if err := ctx.Err(); err != nil {
		return 0, w.refuse(err)
	}
	b, i, err := w.collect(ctx, nil, data, false)
	if err != nil {
		return 0, err
	}
	return w.await(ctx, b, i)
}

// AppendBatch appends entries as one batch, all or none, and returns their LSNs, once they are
// durable. Headers and Data are copied. Errors: those of Append; *LimitError also if they do not
// fit in one batch (at most 1,000 entries and 4 MiB, or the maximum entry size plus 64 KiB if that
// is more); ErrInvalid if there are none.
func (w *Writer) AppendBatch(ctx context.Context, entries []Entry, opts ...AppendOption) (Ack, error) {
	queued := w.queueBatch(ctx, entries, makeOptions(opts), false)
	if _, err := w.await(ctx, queued.batch, 0); err != nil {
		return Ack{}, err
	}
	return queued.Ack(ctx)
}

// AppendAsync appends one entry and returns before it is durable; the outcome is in the Pending.
// Headers and Data are copied. It blocks only while the writer's buffer is full (see InFlight).
// ctx bounds that wait and has no other effect. If the entry is refused at once, for example as
// too large, the Pending is already done.
//
// The next Flush or Close also returns the first error of these appends, so a caller may ignore
// the Pendings.
func (w *Writer) AppendAsync(ctx context.Context, e Entry) *Pending {
	b, i, err := w.collect(ctx, e.Headers, e.Data, true)
	if err != nil {
		return failed(err)
	}
	return &Pending{batch: b, index: i, count: 1}
}

// collect puts an entry into the open batch.
func (w *Writer) collect(ctx context.Context, headers []Header, data []byte, async bool) (*batch, int, error) {
	call := w.traceCall(ctx)
	size := entryBytes(headers, data)
	err := w.checkEntry(headers, data, size)
	if err == nil {
		err = w.admit(ctx, costOf(size))
	}
	w.mu.Lock()
	if err == nil && w.err != nil {
		err = w.err
		w.release(costOf(size))
	}
	if err != nil {
		if errors.Is(w.err, ErrStopped) { // this entry's own fault must not hide the first refusal
			err = w.err
		}
		if async {
			w.failures.addNow(err)
		}
		w.refuseLocked(err)
		w.mu.Unlock()
		call.refused(err)
		return nil, 0, err
	}
	if w.batcher.open == nil && w.backloggedLocked() {
		w.batcher.willFill = true
	}
	b, i := w.batcher.add(headers, data, size)
	b.async = b.async || async
	b.round = w.failures.round
	call.joined(b, i)
	if i == 0 && w.batcher.open == b {
		w.scheduleLocked()
	}
	ready := w.batcher.ready() && !w.pipeline.full()
	w.mu.Unlock()
	if ready {
		w.signal()
	}
	return b, i, nil
}

// scheduleLocked decides when a new open batch is sent if it does not fill up. It is always sent once nothing is in flight.
func (w *Writer) scheduleLocked() {
	switch {
	case w.linger == 0 || w.pipeline.idle():
		w.batcher.due = true
	case w.backloggedLocked():
		w.timer.Stop()
	default:
		w.timer.Reset(w.lingerLocked())
	}
}

// backloggedLocked reports whether the writer has a batch's worth of its small limit in flight, while the client is
// under load. A timer would then cut the limit into ever more batches as the service gets slower, and their fixed costs
// would slow it further. TCP avoids its silly window syndrome in the same way.
func (w *Writer) backloggedLocked() bool {
	half := w.batcher.half
	if half == 0 || w.linger != lingerAdaptive || w.pipeline.idle() {
		return false
	}
	return w.budget.Taken() >= half/4*3 && w.client.budget.Taken() >= heavyLoadBytes/2
}

// lingerLocked returns how long the open batch waits for more entries. Unless Linger was given,
// that is an eighth of the usual time to an acknowledgement. This adds little latency, and makes
// batches larger when the service is slow. The share grows to a half as the client has more bytes
// in flight: each batch has a fixed cost at both ends, so under load fewer and larger batches are
// acknowledged sooner.
func (w *Writer) lingerLocked() time.Duration {
	if w.linger != lingerAdaptive {
		return w.linger
	}
	share := lingerShareMin + (lingerShareMax-lingerShareMin)*min(1, float64(w.client.budget.Taken())/heavyLoadBytes)
	return min(max(lingerMin, time.Duration(share*float64(w.latency))), lingerMax)
}

// checkEntry refuses an entry that is over the limits, before it takes any of the budget.
func (w *Writer) checkEntry(headers []Header, data []byte, size int) error {
	if n := size - len(data); n > fragment.HeaderBytesMax {
		return &LimitError{What: "entry header bytes", Limit: fragment.HeaderBytesMax, Value: uint64(n)}
	}
	if most := w.limits.EntryBytesMax; size > most {
		return &LimitError{What: "entry bytes", Limit: uint64(most), Value: uint64(size)}
	}
	return checkNotCopied(Entry{Headers: headers})
}

// admit takes bytes from the writer's budget and from the client's, and waits for them if it must.
func (w *Writer) admit(ctx context.Context, bytes int) error {
	full := "the writer's buffer is full: too many earlier appends are not acknowledged yet"
	err := w.budget.Acquire(ctx, w.stopped, uint64(w.log), bytes)
	if err == nil {
		full = "the client's buffer is full: too many appends of all its writers together are not acknowledged yet"
		if err = w.client.budget.Acquire(ctx, w.stopped, uint64(w.log), bytes); err == nil {
			return nil
		}
		w.budget.Free(uint64(w.log), bytes)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return w.err
	}
	if errors.Is(err, context.DeadlineExceeded) {
		busy := &BusyError{What: full, RetryAfter: backoff.Max}
		return fmt.Errorf("append: %w: %w", busy, err)
	}
	return err
}

func (w *Writer) release(bytes int) {
	w.client.budget.Free(uint64(w.log), bytes)
	w.budget.Free(uint64(w.log), bytes)
}

// Stored returns how many entries the named producer had stored, through all its earlier writers,
// when this writer was opened. It is 0 for a new or anonymous producer. A program that appends one
// entry for each item of a source resumes by skipping the first Stored() items. Refused entries
// are not counted, and neither are those of AppendAtomic.
func (w *Writer) Stored() uint64 { return w.stored }

// Close refuses further appends, waits until the earlier ones have their outcome, and releases the writer. It
// returns the first append error that has not been returned to the append's caller or by Flush. After 30 seconds it
// gives up, and the outcome of the remaining appends is unknown. For another time limit, call Flush first. An
// AppendValue that has not stored all its chunks fails with ErrClosed. It is safe to call more than once.
func (w *Writer) Close() error {
	// With a sync.Once, a second caller would wait for a mutex, which stops the clock of testing/synctest.
	if w.closeBegun.Swap(true) {
		<-w.closed
		return w.closeErr
	}
	defer close(w.closed)
	w.mu.Lock()
	w.stopLocked(ErrClosed)
	w.batcher.closeBatch()
	w.mu.Unlock()
	w.signal()
	timeout := time.AfterFunc(closeWait, w.cancel)
	<-w.ended
	timeout.Stop()
	w.closeProducer()
	for _, result := range w.unfinishedValues() {
		<-result.done
	}
	w.spanClosers.Wait()
	w.client.unregister(w)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closeErr = w.failedCondition.joinedWith(w.failures.first)
	return w.closeErr
}

// closeProducer gives the producer back if each of its batches has a final answer. A
// failure is not the caller's concern: the log forgets an idle producer by itself.
func (w *Writer) closeProducer() {
	w.mu.Lock()
	p := w.pipeline
	w.mu.Unlock()
	stateUnknown := p.uncertain || p.forgotten || p.raisingTo != 0 || p.outstanding > 0
	unused := p.seq == 1
	if !w.closable || stateUnknown || unused {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeProducerWait)
	defer cancel()
	_ = w.client.service.CloseProducer(ctx, w.log, p.id, p.epoch)
}

// stopLocked makes further appends fail with err, unless the writer was stopped before.
func (w *Writer) stopLocked(err error) {
	if w.err == nil {
		w.err = err
		close(w.stopped)
	}
}

// signal wakes run.
func (w *Writer) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// AppendBatchAsync is like AppendBatch, but returns before the batch is durable, as AppendAsync does.
// Pending.Ack has the outcome, and the next Flush or Close also returns the first error. Up to 256 batches
// are in flight together, with or without IfTail.
//
// A caller that computes its LSNs in advance passes IfTail(n), IfTail(n+len(entries)), and so on. Each such
// batch relies on those before it. So once one has failed, the writer refuses all later appends with IfTail,
// even if their LSN happens to be the tail. They get ErrStopped, until Flush has reported the failure. So do a
// Trim and a snapshot beyond the failed batch's LSN. Appends without IfTail continue, unless the writer has
// StopOnError.
func (w *Writer) AppendBatchAsync(ctx context.Context, entries []Entry, opts ...AppendOption) *Pending {
	return w.queueBatch(ctx, entries, makeOptions(opts), true)
}

// queueBatch queues entries as one batch, behind all earlier appends.
func (w *Writer) queueBatch(ctx context.Context, entries []Entry, o appendOptions, async bool) *Pending {
	b, err := w.makeBatch(entries, o)
	if err == nil && !async {
		err = ctx.Err()
	}
	if err != nil {
		return w.refuseBatch(err, o, async)
	}
	b.async = async
	call := w.traceCall(ctx)
	if err := w.admit(ctx, b.cost); err != nil {
		call.refused(err)
		return w.refuseBatch(err, o, async)
	}
	w.mu.Lock()
	if err := w.refusalLocked(o); err != nil {
		w.mu.Unlock()
		w.release(b.cost)
		call.refused(err)
		return w.refuseBatch(err, o, async)
	}
	call.joined(b, 0)
	b.round = w.failures.round
	w.batcher.push(b)
	w.mu.Unlock()
	w.signal()
	return &Pending{batch: b, count: len(entries)}
}

// refusal returns why the writer takes no append with these options now, or nil.
func (w *Writer) refusal(o appendOptions) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.refusalLocked(o)
}

func (w *Writer) refusalLocked(o appendOptions) error {
	if w.err == nil && o.conditional {
		return w.failedCondition.refusal
	}
	return w.err
}

func (w *Writer) makeBatch(entries []Entry, o appendOptions) (*batch, error) {
	if o.conditional && o.ifTail == 0 {
		return nil, fmt.Errorf("%w: IfTail(0); the tail of an empty log is 1", ErrInvalid)
	}
	if err := checkNotCopied(entries...); err != nil && !o.endsValue {
		return nil, err
	}
	b, err := w.batcher.atomicBatch(entries)
	if err != nil {
		return nil, err
	}
	b.ifTail = o.ifTail
	if o.awaitsChunks {
		b.turn = make(chan struct{}, 1)
	}
	return b, nil
}

// refuseBatch returns the Pending of a batch that was not queued.
func (w *Writer) refuseBatch(err error, o appendOptions, async bool) *Pending {
	w.mu.Lock()
	defer w.mu.Unlock()
	if errors.Is(w.err, ErrStopped) { // this batch's own fault must not hide the first refusal
		err = w.err
	}
	if async {
		w.failures.addNow(err)
	}
	if async && o.conditional {
		w.stopConditionsLocked(o.ifTail, err)
	}
	w.refuseLocked(err)
	return failed(err)
}

// stopConditionsLocked refuses further conditional appends until the next Flush. Another writer may have
// appended just as many entries as the failed batch had, and the next batch's condition would then hold.
func (w *Writer) stopConditionsLocked(ifTail LSN, cause error) {
	if w.failedCondition.cause == nil {
		refusal := fmt.Errorf("%w; appends with IfTail are refused until Flush has reported that", stoppedBy(cause))
		w.failedCondition = failedCondition{ifTail: ifTail, cause: cause, refusal: refusal}
	}
}

// failedCondition is the first conditional batch of AppendBatchAsync that has failed. The zero value is none.
type failedCondition struct {
	ifTail  LSN // the caller's computed LSNs are wrong from here on
	cause   error
	refusal error // for the calls that rely on those LSNs
}

// joinedWith adds the cause to the error that a Flush returns, if that is another.
func (c failedCondition) joinedWith(err error) error {
	if c.cause == nil || errors.Is(err, c.cause) {
		return err
	}
	return errors.Join(err, c.cause)
}
