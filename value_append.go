package wpd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/retries"
)

// ValueBytesMax is the size of the largest value that Writer.AppendValue takes: 2 GiB.
const ValueBytesMax int64 = largevalue.BytesMax

// AppendValue appends everything read from r as one value, whole or not at all, and returns its LSN
// once it is durable. Log.OpenValue reads it back. The value is streamed, within the memory of
// InFlight.
//
// A value that fits into an entry becomes an ordinary entry. Any other is a large value: it is stored as chunks,
// which take LSNs but which no Reader returns, and a final entry, which has the headers and gives the value its
// LSN. Readers need the option LargeValues to get past it. The chunks follow this writer's earlier appends. Later
// appends proceed concurrently, and come before the value if they finish first. AppendValueAsync orders them after
// the value, and also reports the LSN of its first chunk. For Stored, a value counts as one entry. With IfTail,
// the value is stored only if the tail matches when the value starts and nothing else is appended before it ends.
//
// Errors: those of Append, with the same meaning, and those of r; *LimitError above ValueBytesMax, at
// once if r is a file or has a Len method; *TrimmedError if the first chunk was trimmed during the call;
// ErrInvalid if the headers have a key, or if a large value is for a compacted log, a partition of a
// topic with several, or a log with a ContentType. The chunks of a failed
// call stay in the log until they are trimmed. Cancelling ctx does not interrupt a call of r.Read.
func (w *Writer) AppendValue(ctx context.Context, r io.Reader, headers []Header, opts ...AppendOption) (LSN, error) {
	o := makeOptions(opts)
	small, large, err := w.readValue(r, headers, o)
	if err != nil {
		return 0, w.refuse(err)
	}
	if large != nil {
		return w.appendLarge(ctx, large, headers, o)
	}
	ack, err := w.AppendBatch(ctx, []Entry{{Headers: headers, Data: small}}, opts...)
	return ack.From, err
}

// readValue checks a value, and returns its bytes if they fit into an entry. Otherwise it returns a reader of them all.
func (w *Writer) readValue(r io.Reader, headers []Header, o appendOptions) (small []byte, large io.Reader, _ error) {
	if err := w.checkValue(headers, o); err != nil {
		return nil, nil, err
	}
	r, err := largevalue.Limit(r, ValueBytesMax)
	if err != nil {
		return nil, nil, err
	}
	dataMax := w.limits.EntryBytesMax - entryBytes(headers, nil)
	head, err := io.ReadAll(io.LimitReader(r, int64(dataMax)+1))
	if err != nil {
		return nil, nil, notStored(err)
	}
	if len(head) > dataMax {
		return nil, io.MultiReader(bytes.NewReader(head), r), nil
	}
	return head, nil, nil
}

// appendLarge is AppendValue for a value that needs chunks.
func (w *Writer) appendLarge(ctx context.Context, r io.Reader, headers []Header, o appendOptions) (LSN, error) {
	a, err := w.beginLarge(ctx, headers, o, false)
	if err != nil {
		return 0, w.refuse(notStored(err))
	}
	err = a.sendChunks(ctx, r)
	if err == nil {
		err = a.awaitChunks(ctx)
	}
	if err != nil {
		a.end(ctx, 0, nil)
		return 0, w.refuse(notStored(err))
	}
	final := w.queueBatch(ctx, a.finalEntry(), a.finalOptions(), false)
	end := func() {
		lsn, err := final.Wait(context.WithoutCancel(ctx))
		a.end(ctx, lsn, err)
	}
	lsn, err := w.await(ctx, final.batch, 0)
	if errors.Is(err, ErrUncertain) { // the writer still sends the entry
		go end()
	} else {
		end()
	}
	return lsn, err
}

// largeAppend is the append of one large value. It is not safe for concurrent use.
type largeAppend struct {
	writer   *Writer
	headers  []Header
	options  appendOptions
	value    largevalue.Value
	span     *valueSpan // nil unless the writer is exclusive
	recorded *recordedSpan

	chunkWriter *Writer // see openChunkWriter
	split       *largevalue.Splitter
}

// beginLarge admits a large value. The caller must end the append.
func (w *Writer) beginLarge(ctx context.Context, headers []Header, o appendOptions, async bool) (*largeAppend, error) {
	info, err := w.admitLarge(ctx, headers, o, async)
	if err != nil {
		return nil, err
	}
	chunkWriter, err := w.openChunkWriter(ctx)
	if err != nil {
		return nil, err
	}
	a := &largeAppend{writer: w, headers: headers, options: o, chunkWriter: chunkWriter}
	a.value.ID = largevalue.NewID()
	a.recorded = newRecordedSpan(w, a.value.ID, info.Tail)
	if w.exclusive { // no other writer trims
		a.span = w.values.begin(info)
	}
	return a, nil
}

func (a *largeAppend) finalEntry() []Entry {
	return []Entry{{Headers: append(slices.Clip(a.headers), a.value.Header())}}
}

func (a *largeAppend) finalOptions() appendOptions {
	o := a.options
	o.endsValue = true
	if o.conditional {
		o.ifTail += LSN(a.value.Chunks)
	}
	return o
}

// end takes the outcome of the final entry, whose lsn is 0 after an error. Without a final entry, err is nil too.
func (a *largeAppend) end(ctx context.Context, lsn LSN, err error) {
	if side := a.chunkWriter; side != a.writer {
		side.cancel()    // a chunk that is still in flight belongs to a value that has failed
		_ = side.Close() // it has no appends of AppendAsync to report on
	}
	a.writer.values.end(a.span, a.value.First, lsn)
	if !errors.Is(err, ErrUncertain) && !errors.Is(err, ErrStored) { // else the span expires
		a.recorded.close(ctx, a.value, lsn)
	}
}

// notStored explains an error from before the final entry. The call has then certainly not stored the value,
// whatever became of its chunks, so the result is neither ErrUncertain nor ErrStored. A remote client's earlier call may have.
func notStored(err error) error {
	if errors.Is(err, ErrUncertain) || errors.Is(err, ErrStored) {
		return fmt.Errorf("this call has not stored the value: %w: a part of it got this answer: %v", ErrUnavailable, err)
	}
	return fmt.Errorf("this call has not stored the value: %w", err)
}

// checkValue refuses what is wrong whatever the value's size.
func (w *Writer) checkValue(headers []Header, o appendOptions) error {
	e := Entry{Headers: headers}
	_, hasKey := e.Key()
	switch {
	case o.conditional && o.ifTail == 0:
		return fmt.Errorf("%w: IfTail(0); the tail of an empty log is 1", ErrInvalid)
	case hasKey:
		return fmt.Errorf("%w: a value cannot have a key, because compaction by key would leave its chunks behind; use another header", ErrInvalid)
	case largevalue.IsChunk(headers):
		return fmt.Errorf("%w: the headers are those of a chunk of a large value", ErrInvalid)
	}
	if err := w.Err(); err != nil {
		return err
	}
	return w.checkEntry(headers, nil, entryBytes(headers, nil))
}

// checkNotCopied refuses the final entry of a large value, which is nothing without its chunks.
func checkNotCopied(entries ...Entry) error {
	for _, e := range entries {
		if size, large := e.LargeValue(); large {
			return fmt.Errorf("%w: the entry stands for a large value of %d bytes, and lacks its data; "+
				"copy the value with wpd read --format raw and wpd append --format value (Go: Log.OpenValue and Writer.AppendValue)", ErrInvalid, size)
		}
	}
	return nil
}

// admitLarge refuses a large value before any chunk is stored, if it can.
func (w *Writer) admitLarge(ctx context.Context, headers []Header, o appendOptions, async bool) (LogInfo, error) {
	_, finalHeader := largevalue.LongestHeaders()
	finalBytes := entryBytes(append(slices.Clip(headers), finalHeader), nil)
	if limit := min(w.limits.EntryBytesMax, fragment.HeaderBytesMax); finalBytes > limit {
		return LogInfo{}, &LimitError{What: "header bytes of a large value's final entry", Limit: uint64(limit), Value: uint64(finalBytes)}
	}
	if !async || w.named() { // the chunks of a named writer go through another producer
		if err := w.awaitEarlier(ctx); err != nil {
			return LogInfo{}, err
		}
	}
	if err := w.refusal(o); err != nil {
		return LogInfo{}, err
	}
	info, err := w.infoForValue(ctx)
	if err == nil && o.conditional && info.Tail > o.ifTail {
		err = &TailError{Want: o.ifTail, Tail: info.Tail}
	}
	return info, err
}

// checkChunks checks that a final entry would make the stored chunks a readable value.
func (w *Writer) checkChunks(ctx context.Context, value largevalue.Value, o appendOptions) error {
	if o.conditional && value.First != o.ifTail {
		return &TailError{Want: o.ifTail, Tail: value.First}
	}
	info, err := w.infoForValue(ctx)
	if err == nil && info.First > value.First {
		err = &TrimmedError{LSN: value.First, First: info.First}
	}
	return err
}

// infoForValue describes the writer's log, and refuses one that takes no large values. Like an
// append, it waits for a service that is unavailable.
func (w *Writer) infoForValue(ctx context.Context) (info LogInfo, _ error) {
	err := w.whileUnavailable(ctx, func() (err error) {
		info, err = w.service.Info(ctx, w.log, api.WithoutSizes) // Log.Info would refuse while Client.Close waits for the value
		return err
	})
	if err != nil {
		return info, err
	}
	return info, checkTakesLargeValues(info)
}

func checkTakesLargeValues(info LogInfo) error {
	var why string
	switch {
	case info.Config.Compaction.Enabled, strings.Contains(info.CleanupPolicy, "compact"):
		why = "is compacted by key, which would never remove the chunks"
	case info.Partitions > 1:
		why = "is a partition of a topic, whose consumers would take the chunks for records"
	case info.Config.ContentType != "":
		why = "has a content type, and the readers of its HTTP stream would take the chunks for messages"
	default:
		return nil
	}
	return fmt.Errorf("%w: the value is larger than an entry, and log %s %s; store it in another log", ErrInvalid, info.Name, why)
}

// sendChunks returns once all chunks are in a writer's buffer.
func (a *largeAppend) sendChunks(ctx context.Context, r io.Reader) error {
	w := a.writer
	// A chunk has room for data, because the final entry fits, and its header is the longer one.
	chunkHeader, _ := largevalue.LongestHeaders()
	chunkBytes := min(largevalue.ChunkBytesDefault, w.limits.EntryBytesMax-entryBytes([]Header{chunkHeader}, nil))
	next := largevalue.Chunk{ID: a.value.ID}
	a.split = largevalue.NewSplitter(ctx, chunkBytes, func(chunk []byte) largevalue.PendingChunk {
		if err := w.Err(); err != nil {
			return failed(err)
		}
		if err := a.recorded.keepOpen(ctx); err != nil {
			return failed(err)
		}
		// Not AppendAsync: the value gets the error of a chunk, so the next Flush must not.
		b, i, err := a.chunkWriter.collect(ctx, []Header{next.Header()}, chunk, false)
		if err != nil {
			return failed(err)
		}
		next.Index++
		return &Pending{batch: b, index: i, count: 1}
	})
	if _, err := a.split.ReadFrom(r); err != nil {
		return err
	}
	err := a.split.Cut()
	a.value.Sum = a.split.Sum()
	return err
}

// awaitChunks returns nil once all chunks are durable, and a final entry would make them a readable value.
func (a *largeAppend) awaitChunks(ctx context.Context) error {
	a.split.SetContext(ctx)
	if _, err := a.split.Finish(); err != nil {
		return err
	}
	a.value.First = a.split.First()
	if a.value.First == 0 {
		return ErrStored // the final entry must name that LSN
	}
	if err := a.recorded.keepOpen(ctx); err != nil {
		return err
	}
	return a.writer.checkChunks(ctx, a.value, a.options)
}

// named reports whether the writer has ProducerID.
func (w *Writer) named() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.pipeline.name != ""
}

// openChunkWriter returns the writer for the chunks of a value: w, unless that is named. A named producer counts
// its entries for Stored, so its chunks go through a new anonymous producer of the same generation.
func (w *Writer) openChunkWriter(ctx context.Context) (*Writer, error) {
	w.mu.Lock()
	p := w.pipeline
	w.mu.Unlock()
	if p.name == "" {
		return w, nil
	}
	o := writerOptions{linger: w.linger, inFlight: w.batcher.inFlight, codec: p.codec}
	if w.exclusive {
		o.generation = p.generation
	}
	var side *Writer
	err := retries.LargeValue.Call(ctx, func() (err error) {
		side, err = openWriter(ctx, w.handle, o)
		return err
	})
	return side, err
}

// spanCloseWait bounds one attempt to close a span, and how long AppendValue waits for that.
const spanCloseWait = 10 * time.Second

// recordedSpan keeps the span of a value in the log's metadata while the value is appended, so that no
// other program's trim cuts through it. It is not safe for concurrent use.
type recordedSpan struct {
	writer  *Writer
	span    largevalue.Span
	renewed time.Time // zero: it was never sent
}

// newRecordedSpan makes no call. first is the log's tail.
func newRecordedSpan(w *Writer, id largevalue.ID, first LSN) *recordedSpan {
	return &recordedSpan{writer: w, span: largevalue.Span{Log: w.log, Value: id.Short(), First: first, Open: true}}
}

// keepOpen opens the span, or renews it long before it expires. Like an append, it waits for a service that is unavailable.
func (s *recordedSpan) keepOpen(ctx context.Context) error {
	if time.Since(s.renewed) < largevalue.IdleMax/4 {
		return nil
	}
	s.renewed = time.Now()
	err := s.writer.whileUnavailable(ctx, func() error { return s.writer.client.service.SetValueSpan(ctx, s.span) })
	if err != nil {
		return fmt.Errorf("protect it from trims: %w", err)
	}
	return nil
}

// close ends the span of a value whose final entry is at last; 0 means that it is certainly not stored.
// An open span holds back trims, so the attempts go on in the background.
func (s *recordedSpan) close(ctx context.Context, value largevalue.Value, last LSN) {
	if s.renewed.IsZero() {
		return
	}
	closed := largevalue.Span{Log: s.span.Log, Value: s.span.Value}
	if last != 0 && !value.Contiguous(last) {
		closed.First, closed.Last = value.First, last
	}
	done := make(chan struct{})
	s.writer.goCloseSpan(func() {
		defer close(done)
		s.sendUntilAnswered(closed)
	})
	select {
	case <-done:
	case <-ctx.Done():
	case <-time.After(spanCloseWait):
	}
}

// sendUntilAnswered gives up spanCloseWait after the writer has ended, or when the client is closed. The span
// then expires, and still protects its value until then.
func (s *recordedSpan) sendUntilAnswered(span largevalue.Span) {
	ctx := s.writer.client.reads
	var ended time.Time
	policy := retries.LargeValue.OnRetry(func(last error) error {
		if ended.IsZero() && s.writer.Err() != nil {
			ended = time.Now()
		}
		if !ended.IsZero() && time.Since(ended) >= spanCloseWait {
			return last
		}
		return nil
	})
	_ = policy.Call(ctx, func() error { // a span that is not closed expires
		limited, cancel := context.WithTimeout(ctx, spanCloseWait)
		defer cancel()
		err := s.writer.client.service.SetValueSpan(limited, span)
		if err != nil && limited.Err() != nil {
			return fmt.Errorf("%w: %v", ErrUnavailable, err)
		}
		return err
	})
}

// goCloseSpan starts f. Close waits for it, unless the writer has ended already.
func (w *Writer) goCloseSpan(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		go f()
		return
	}
	w.spanClosers.Go(f)
}

// whileUnavailable repeats a call until the service answers it, ctx ends, or the writer has ended and sends nothing more.
func (w *Writer) whileUnavailable(ctx context.Context, call func() error) error {
	policy := retries.LargeValue.OnRetry(func(error) error {
		select {
		case <-w.ended:
			return w.Err()
		default:
			return nil
		}
	})
	return policy.Call(ctx, call)
}

// asyncValuesMax bounds a writer's unfinished large values. Each has a goroutine and an open span.
const asyncValuesMax = 64

// AppendValueAsync is like AppendValue, but returns before the value is durable, as AppendAsync does. It has then
// read all of r and copied the headers. It blocks while the writer's buffer is full (see InFlight), or while 64
// large values are unfinished. ctx bounds the call and has no other effect. The Pending has the outcome, and the
// next Flush or Close also returns the first error.
//
// The value follows the writer's earlier appends, and precedes those that begin after the call has returned. These
// wait until the chunks of a large value are durable. With ProducerID, the call waits for the earlier appends
// before it sends the first chunk. The number of chunks is not known in advance, so take the next IfTail from
// Pending.Ack.
func (w *Writer) AppendValueAsync(ctx context.Context, r io.Reader, headers []Header, opts ...AppendOption) *Pending {
	o := makeOptions(opts)
	small, large, err := w.readValue(r, headers, o)
	switch {
	case err != nil:
		return w.refuseBatch(w.client.explain(err), o, true)
	case large == nil && len(opts) == 0:
		return w.AppendAsync(ctx, Entry{Headers: headers, Data: small})
	case large == nil:
		return w.queueBatch(ctx, []Entry{{Headers: headers, Data: small}}, o, true)
	}
	pending, err := w.queueLarge(ctx, large, headers, o)
	if err != nil {
		return w.refuseBatch(w.client.explain(notStored(err)), o, true)
	}
	return pending
}

// FirstLSN is like Wait, but returns the LSN of the first chunk for a large value of AppendValueAsync. A
// fork at that LSN has no part of the value, and a trim before it keeps the value whole.
func (p *Pending) FirstLSN(ctx context.Context) (LSN, error) {
	lsn, err := p.Wait(ctx)
	if err == nil && p.batch.firstChunk != 0 {
		return p.batch.firstChunk, nil
	}
	return lsn, err
}

// A final entry names the LSN of the first chunk, and must not be stored if a chunk is refused. So it is queued
// with a turn, like an atomic append, and the writer sends nothing behind it until the chunks are durable. The
// chunks have taken their part of the budget by then, so the appends that wait cannot block them.

// queueLarge sends the chunks of a value, and queues its final entry.
func (w *Writer) queueLarge(ctx context.Context, r io.Reader, headers []Header, o appendOptions) (*Pending, error) {
	if err := w.awaitFewerValues(ctx); err != nil {
		return nil, err
	}
	a, err := w.beginLarge(ctx, headers, o, true)
	if err != nil {
		return nil, err
	}
	if err := a.sendChunks(ctx, r); err != nil {
		a.end(ctx, 0, nil)
		return nil, err
	}
	a.headers = cloneEntry(fragment.Entry{Headers: headers}).Headers
	a.value.First = math.MaxUint64 // the entry takes no more of the budget once this is known
	o.endsValue = true
	o.awaitsChunks = true
	final := w.queueBatch(ctx, a.finalEntry(), o, true).batch

	// The caller, Flush and Close wait for result, so that no span holds back a trim that follows them.
	result := &batch{done: make(chan struct{})}
	w.mu.Lock()
	w.asyncValues = append(w.asyncValues, result)
	w.mu.Unlock()
	go a.finish(context.WithoutCancel(ctx), final, result)
	return &Pending{batch: result, count: 1}, nil
}

// awaitFewerValues waits until the writer may begin another large value.
func (w *Writer) awaitFewerValues(ctx context.Context) error {
	for {
		unfinished := w.unfinishedValues()
		if len(unfinished) < asyncValuesMax {
			return nil
		}
		if err := w.awaitSettled(ctx, unfinished[:1]); err != nil {
			return err
		}
	}
}

func (w *Writer) unfinishedValues() []*batch {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.asyncValues)
}

// finish does all that follows the call, and then gives result the outcome of final.
func (a *largeAppend) finish(ctx context.Context, final, result *batch) {
	w := a.writer
	whileQueued, cancel := context.WithCancel(ctx)
	go func() {
		<-final.done
		cancel()
	}()
	if (turn{w, final}).await(whileQueued) == nil {
		a.release(whileQueued, final)
	}
	lsn, err := final.wait(ctx, 0)
	a.end(ctx, lsn, err)

	w.mu.Lock()
	defer w.mu.Unlock()
	result.ack = final.ack
	result.err = err
	result.firstChunk = a.value.First
	result.settled = true
	close(result.done)
	w.asyncValues = slices.DeleteFunc(w.asyncValues, func(b *batch) bool { return b == result })
}

// release makes final an ordinary batch once the chunks are durable, or fails it. It must be final's turn: it is
// at the front of the queue then, and nothing is in flight.
func (a *largeAppend) release(ctx context.Context, final *batch) {
	w := a.writer
	var complete *batch
	err := a.awaitChunks(ctx)
	if err == nil {
		complete, err = w.batcher.atomicBatch(a.finalEntry())
	}
	if err != nil {
		err = w.client.explain(notStored(err))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case final.settled: // the writer has ended
	case err != nil:
		w.failLocked(w.batcher.take(false), err)
	default:
		final.builder = complete.builder
		final.ifTail = a.finalOptions().ifTail
		final.turn = nil
	}
	w.signal()
}
