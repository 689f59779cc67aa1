package server

import (
	"fmt"
	"io"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/base/uncleared"
	"github.com/wpd-io/wpd/internal/limits/inflight"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

// receiver is the receiving side of an Append stream. It assembles batches from their parts, checks them, and passes
// them to the service. It parks those that must wait, and stops receiving while too many do.
type receiver struct {
	a      *appending
	id     uint64 // its name as a holder of the receive budgets
	parked parked
	frame  rpc.AppendFrame
	last   uint64    // number of the last batch that was begun
	batch  *incoming // the batch being received; nil: none
	stall  *time.Timer
}

// incoming is a batch that is being received.
type incoming struct {
	id        batchID
	ifTail    fragment.LSN
	limits    fragment.Limits
	over      logcall.Oversized
	bytes     int             // of the whole
	ready     int             // see api.AppendRequest
	have      int             // <= bytes
	data      []byte          // nil: it is refused, and its parts are discarded
	intake    fragment.Intake // verifies data as it arrives
	due       time.Time       // deadline for its last part
	memory    receiveGrant    // for data; zero once the batch is submitted
	penalized bool            // it holds a unit of Server.penalized
	trace     *incomingTrace  // nil: the server does not trace
}

func newReceiver(a *appending) *receiver {
	r := &receiver{a: a, id: a.s.lastReceiver.Add(1), parked: parked{a: a, freed: make(chan struct{}, 1)}}
	r.stall = time.AfterFunc(time.Hour, func() {
		a.end(fmt.Errorf("%w: the next part of a batch did not come in time", api.ErrInvalid), true)
	})
	r.stall.Stop()
	return r
}

// close gives back what the receiver holds.
func (r *receiver) close() {
	r.stall.Stop()
	r.frame.Free()
	r.drop()
}

// drop forgets the batch that is being received.
func (r *receiver) drop() {
	if b := r.batch; b != nil && b.memory.budget != nil {
		b.memory.release()
	}
	if b := r.batch; b != nil && b.penalized {
		r.a.s.penalized.Release(1)
	}
	r.batch = nil
	r.a.call.midBatch.Store(false)
}

// run receives until the client has ended its side (io.EOF), or an error.
func (r *receiver) run() error {
	for {
		if b := r.batch; b != nil {
			r.stall.Reset(min(r.a.s.cfg.Limits.StallTimeout, time.Until(b.due)))
		}
		err := r.a.stream.RecvMsg(&r.frame)
		r.stall.Stop()
		if err == io.EOF && r.batch != nil {
			return malformed("the stream ends in the middle of batch %d", r.batch.id.request)
		}
		if err != nil {
			return err
		}
		if err := r.parts(); err != nil {
			return err
		}
		r.frame.Free()
	}
}

// parts takes the parts of a message.
func (r *receiver) parts() error {
	for {
		h, ok, err := r.frame.Next()
		if err != nil || !ok {
			return err
		}
		if err := r.part(h); err != nil {
			return err
		}
	}
}

func (r *receiver) part(h rpc.AppendHead) error {
	b := r.batch
	switch {
	case b == nil:
		if err := r.begin(h); err != nil {
			return err
		}
		b = r.batch
	case h.Request != 0 || h.Log != 0 || h.IfTail != 0 || h.BatchBytes != 0:
		return malformed("batch %d begins, but %d bytes of batch %d are missing", h.Request, b.bytes-b.have, b.id.request)
	}
	if h.DataBytes == 0 || h.DataBytes > b.bytes-b.have {
		return malformed("a part of %d bytes, where batch %d has %d left", h.DataBytes, b.id.request, b.bytes-b.have)
	}
	if b.data != nil {
		r.frame.Copy(b.data[b.have : b.have+h.DataBytes])
		b.intake.See(b.data[:b.have+h.DataBytes])
	} else if err := r.discard(b, h.DataBytes); err != nil {
		return err
	}
	if err := b.trace.read(&r.frame, &h); err != nil {
		return err
	}
	if b.have += h.DataBytes; b.have < b.bytes {
		return nil
	}
	if b.data != nil {
		r.a.call.midBatch.Store(false)
		r.complete(b)
	}
	r.drop()
	return nil
}

// begin starts a batch. A refused batch is answered now, and its parts are discarded. An error ends the stream.
func (r *receiver) begin(h rpc.AppendHead) error {
	switch {
	case h.Request <= r.last:
		return malformed("batch number %d after %d: they ascend, and only the first part of a batch has one", h.Request, r.last)
	case h.BatchBytes == 0:
		return malformed("batch %d has no length", h.Request)
	}
	b := &incoming{id: batchID{request: h.Request, log: h.Log}, ifTail: h.IfTail, bytes: h.BatchBytes, ready: h.ReadyBytes}
	r.last, r.batch = h.Request, b
	a := r.a
	b.trace = a.s.traceIncoming()
	a.call.midBatch.Store(h.DataBytes < h.BatchBytes)
	select {
	case a.slots <- struct{}{}:
	case <-a.ctx.Done():
		return a.ctx.Err()
	}
	if refused := r.admit(b); refused != nil {
		a.answer(b.id, api.Ack{}, refused, false)
	} else if err := r.reserve(b, h.DataBytes == h.BatchBytes); err != nil {
		return err
	}
	pieces := 1 + b.bytes/rpc.AppendFrameBytes
	b.due = time.Now().Add(time.Duration(pieces) * a.s.cfg.Limits.StallTimeout)
	return nil
}

// admit checks a batch by its header: permission, log and size.
func (r *receiver) admit(b *incoming) (err error) {
	caller := r.a.call.auth
	if err := caller.AllowID(r.a.ctx, auth.Append, b.id.log); err != nil {
		return err
	}
	if err := r.a.s.visibleForEntries(r.a.ctx, b.id.log); err != nil {
		return err
	}
	if err := r.a.accept(0); err != nil {
		return err
	}
	if b.limits, err = r.a.s.logs.Limits(b.id.log); err != nil {
		return err
	}
	if most := r.a.s.batchBytesMax(b); b.bytes > most {
		return &api.LimitError{What: "batch bytes", Limit: uint64(most), Value: uint64(b.bytes)}
	}
	if caller.HasQuota() {
		b.ready = 0 // its quota may delay the announced bytes, and a shared fragment must not wait for them
	}
	return caller.Charge(r.a.ctx, b.bytes, b.id.log) // before the batch takes memory that all callers share
}

// discardBytesPerSecond is the total rate at which batches that exceed every log's limit are discarded. wpd's clients
// never send one, so other traffic has priority.
const discardBytesPerSecond = 64 << 20

// discard throttles the skipping of n bytes of a refused batch, if the batch exceeds every log's limit.
func (r *receiver) discard(b *incoming, n int) error {
	if b.bytes <= logcall.Widest.BatchBytesMax() {
		return nil
	}
	s := r.a.s
	if err := s.discarding.Acquire(r.a.ctx, 1); err != nil {
		return err
	}
	defer s.discarding.Release(1)
	if retry.Sleep(r.a.ctx, time.Duration(n)*time.Second/discardBytesPerSecond) != nil {
		return r.a.ctx.Err()
	}
	return nil
}

// reserve waits for memory to assemble the batch. Batches in one part have a separate budget, so they do not wait for
// batches in many parts.
func (r *receiver) reserve(b *incoming, whole bool) error {
	s := r.a.s
	memory := receiveGrant{s: s, budget: s.receiveParts, holder: r.id, bytes: max(b.bytes, batchCostMin)}
	if whole {
		memory.budget = s.receiveWhole
	} else if c := r.a.call.conn; c != nil && c.isPenalized() {
		b.penalized = s.penalized.TryAcquire(1)
		if !b.penalized {
			c.addDelay(s.evictLimit.Reserve().Delay())
			return errEvicted
		}
	}
	if err := memory.budget.Acquire(r.a.ctx, nil, r.id, memory.bytes); err != nil {
		return err
	}
	s.metrics.receiving.Add(float64(memory.bytes))
	b.memory = memory
	b.data = uncleared.Bytes(b.bytes)
	return nil
}

// newReceiveBudget returns a budget of so many bytes, whose last part is for streams that hold little.
func newReceiveBudget(bytes int64) *inflight.Budget {
	reserve := int(bytes / inflight.ReserveShare)
	return inflight.NewBudget(int(bytes)-reserve, reserve)
}

// receiveGrant is a batch's part of a receive budget.
type receiveGrant struct {
	s      *Server
	budget *inflight.Budget
	holder uint64
	bytes  int
}

func (g receiveGrant) release() {
	g.budget.Free(g.holder, g.bytes)
	g.s.metrics.receiving.Sub(float64(g.bytes))
}

// complete checks a batch and hands it to the service.
func (r *receiver) complete(b *incoming) {
	a := r.a
	batch, err := r.open(b)
	if err != nil {
		a.answer(b.id, api.Ack{}, refusal(err), false)
		return
	}
	id := b.id
	id.producer, id.epoch, id.sequence = batch.Producer(), batch.ProducerEpoch(), batch.FirstSeq()
	if err := a.accept(1); err != nil {
		a.answer(id, api.Ack{}, err, false)
		return
	}
	a.logTaken(id, batch)
	span := b.trace.start(id.log, batch)
	over := b.over // a copy, so that the callback does not keep b
	x := submission{
		ctx:     span.Into(a.ctx),
		request: api.AppendRequest{Log: id.log, Batch: batch, IfTail: over.IfTail(b.ifTail), ReadyBytes: b.ready},
		memory:  b.memory,
		done: func(ack api.Ack, err error) {
			err = over.Explain(err)
			span.Answer(ack, err)
			a.answer(id, ack, err, true)
		},
	}
	b.memory = receiveGrant{}
	r.parked.submit(x)
}

// openOfProducer verifies a batch that is no importer's.
func (b *incoming) openOfProducer() (fragment.Batch, error) {
	batch, refused := b.intake.Open(b.data, b.limits)
	if !errs.Has[*fragment.LimitError](refused) {
		return batch, refused
	}
	batch, err := b.intake.Open(b.data, logcall.Widest)
	if err != nil {
		return fragment.Batch{}, refused
	}
	b.over.Refusal = refused
	return batch, nil
}

// refusal converts the error for a malformed batch to an error of wal/api.
func refusal(err error) error {
	if rpc.ToError(err).Reason != 0 {
		return err // a limit
	}
	return fmt.Errorf("%w: %w", api.ErrInvalid, err)
}

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: malformed stream: %s", api.ErrInvalid, fmt.Sprintf(format, args...))
}
