package wpd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// pipeline holds a writer's producer, and the batches that have sequence numbers of that producer,
// in order. It is not safe for concurrent use.
//
// The writer sends the batches of flight in rounds, from front to back. After a failed attempt it
// waits until every attempt is answered, and then starts a new round at the front. flight has at
// most as many batches as the log remembers of a producer. So the log recognises every retry.
type pipeline struct {
	id         fragment.ProducerID
	name       string // empty for an anonymous producer
	epoch      fragment.ProducerEpoch
	generation fragment.Generation
	codec      fragment.Codec
	seq        uint64 // of the next entry
	deep       bool   // see api.Opened.DeepPipeline

	flight      []*batch // begins with the oldest batch that is not settled
	next        int      // index in flight of the batch to be sent next
	outstanding int      // attempts without an answer

	roundFailed bool // an attempt of this round has failed, so nothing is sent until all are answered
	retries     int  // rounds without an acknowledgement

	uncertain bool // a batch was given up without a final answer

	acked   uint64  // the highest sequence of this producer that was acknowledged
	lastAck api.Ack // of that sequence

	reopen    bool                   // open the producer again before the next batch is sent
	forgotten bool                   // the log has forgotten the producer: open a new one
	raisingTo fragment.ProducerEpoch // the epoch that it is being raised to; 0: none yet
}

func (p *pipeline) idle() bool { return len(p.flight) == 0 }

func (p *pipeline) full() bool {
	if p.deep {
		return len(p.flight) >= fragment.InFlightDeepMax
	}
	return len(p.flight) >= fragment.InFlightMax
}

// number gives a batch the next sequence numbers, and adds it to flight.
func (p *pipeline) number(b *batch) {
	p.flight = append(p.flight, b)
	p.renumber(b)
	b.renumbered = false
}

// renumber gives a batch the next sequence numbers, under the current producer and epoch.
func (p *pipeline) renumber(b *batch) {
	b.meta = fragment.BatchMeta{
		Producer:      p.id,
		ProducerEpoch: p.epoch,
		FirstSeq:      p.seq,
		LowestSeq:     min(p.flight[0].meta.FirstSeq, p.seq),
		Generation:    p.generation,
		Codec:         p.codec,
		DeepPipeline:  len(p.flight) > fragment.InFlightMax,
	}
	if p.flight[0] == b {
		b.meta.LowestSeq = p.seq
	}
	b.renumbered = true
	b.unknown = false
	b.answer = nil
	p.seq += uint64(b.count)
}

// compact drops what is settled from the front of the flight.
func (p *pipeline) compact() {
	n := 0
	for n < len(p.flight) && p.flight[n].settled {
		n++
	}
	p.flight = slices.Delete(p.flight, 0, n)
	p.next = max(0, p.next-n)
}

// unsent returns the batch of the flight that is to be sent next, if any.
func (p *pipeline) unsent() *batch {
	for p.next < len(p.flight) {
		b := p.flight[p.next]
		p.next++
		if !b.settled {
			return b
		}
	}
	return nil
}

// Pending is the future outcome of one AppendAsync, AppendBatchAsync or AppendValueAsync. It is safe for
// concurrent use.
type Pending struct {
	batch *batch
	index int // of the append's first entry in the batch
	count int // of its entries
}

// Done returns a channel that is closed once the outcome is known, that is, once Wait won't block.
// Entries that share a batch share the channel.
func (p *Pending) Done() <-chan struct{} { return p.batch.done }

// Wait returns the entry's LSN, or the first of a batch, once it is durable. Errors: those of
// Writer.Append; one that matches both ErrUncertain and ctx.Err() if ctx ends first, after which
// Wait may be called again.
func (p *Pending) Wait(ctx context.Context) (LSN, error) { return p.batch.wait(ctx, p.index) }

// Ack is like Wait, but returns the LSNs of all the append's entries, with their time and
// durability.
func (p *Pending) Ack(ctx context.Context) (Ack, error) {
	from, err := p.Wait(ctx)
	if err != nil {
		return Ack{}, err
	}
	ack := p.batch.ack
	return Ack{From: from, To: from + LSN(p.count), Time: timeOf(ack.Time), Durability: ack.Durability}, nil
}

// failed returns the Pending of an append that was refused before it joined a batch.
func failed(err error) *Pending {
	b := &batch{done: make(chan struct{}), err: err, settled: true}
	close(b.done)
	return &Pending{batch: b}
}

// batch tracks one batch from its first entry to its outcome. Writer.mu guards it. Once done is
// closed, ack and err may be read without the lock.
type batch struct {
	builder fragment.BatchBuilder // the entries, until the batch is first sent
	ifTail  LSN
	count   int  // entries
	cost    int  // bytes that it counts against the writer's budget
	async   bool // it has entries of asynchronous appends, whose errors Flush reports

	abandoned bool   // a caller has stopped waiting for it, so Flush reports its error too
	round     uint64 // see failures

	// turn is set in a batch without entries that keeps the place of an atomic append: see atomic.go. It is
	// also set while the final entry of a large value waits for its chunks: see value_async.go.
	turn chan struct{}

	firstChunk LSN // only in the result of an asynchronous large value

	trace *batchTrace // nil: the writer does not trace

	// These are set when the batch gets its sequence numbers. Within one producer epoch, no number
	// is used twice.
	meta       fragment.BatchMeta
	encoded    fragment.Batch // as sent last; a retry sends the same bytes, unstamped
	renumbered bool           // meta has changed, so the batch must be encoded again

	sent         time.Time // when the last attempt began
	answer       error     // of the last attempt, if it was not acknowledged
	unknown      bool      // an attempt may have stored it, or may still
	submitted    bool      // it was passed to the service at least once
	awaitsReopen bool      // refused, but an earlier attempt could still be stored until the epoch is raised
	stored       bool      // the log has it, and it is sent again only to learn its LSNs
	settled      bool      // it has its final outcome

	done chan struct{} // closed when settled
	ack  api.Ack
	err  error
}

func (b *batch) conditional() bool { return b.ifTail != 0 }

func (b *batch) lastSeq() uint64 { return b.meta.FirstSeq + uint64(b.count) - 1 }

// wait returns the LSN of entry i once the batch is settled.
func (b *batch) wait(ctx context.Context, i int) (LSN, error) {
	select {
	case <-b.done:
	default:
		select {
		case <-b.done:
		case <-ctx.Done():
			return 0, fmt.Errorf("append: %w: %w", ErrUncertain, ctx.Err())
		}
	}
	if b.err != nil {
		return 0, b.err
	}
	return b.ack.From + LSN(i), nil
}

// encode prepares the bytes of the next attempt. The first attempt takes them from the builder. A
// retry copies them, because the service owns the bytes of earlier attempts. A renumbered batch is
// encoded again.
func (b *batch) encode(limits fragment.Limits) error {
	switch {
	case b.encoded.Len() == 0:
		b.encoded = b.builder.Finish(b.meta)
	case !b.renumbered:
		b.encoded = b.encoded.Unstamped()
	default:
		entries, err := b.encoded.Entries()
		if err != nil {
			return err
		}
		builder := fragment.BatchBuilder{Limits: limits}
		for e, ok := entries.Next(); ok; e, ok = entries.Next() {
			if err := builder.Add(e.Headers, e.Data); err != nil {
				return err
			}
		}
		if err := entries.Err(); err != nil {
			return err
		}
		b.encoded = builder.Finish(b.meta)
	}
	b.renumbered = false
	return nil
}
