package wpd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// entryCostMin is the least that an entry counts against a writer's budget. It covers the
	// bookkeeping of a tiny entry.
	entryCostMin = 64
	// entryOverheadMax is the most that an encoded entry has beyond the bytes
	// of its headers and data: two varints.
	entryOverheadMax = 10
	// batchTargetMax is the largest batch that every log accepts, whatever its limit for an entry.
	batchTargetMax = 4 << 20
	// smallInFlight is the limit up to which a writer's batches are so small that their fixed costs dominate.
	smallInFlight = 128 << 10
	// Go rounds an allocation above smallObjectMax up to whole pages.
	smallObjectMax = 32 << 10
	pageBytes      = 8 << 10
)

// batcher collects entries into batches. It holds one open batch, which still takes entries, and a
// queue of closed ones that are not sent yet. Not safe for concurrent use.
type batcher struct {
	limits   fragment.Limits
	inFlight int    // the writer's limit, in bytes
	half     int    // see halfOf
	deep     bool   // the log allows a deep pipeline
	open     *batch // nil, or with at least one entry
	queue    []*batch
	due      bool // the open batch has waited long enough
	willFill bool // the next batch is likely to become full, so it is built in one piece of memory
}

// halfOf returns the size at which a writer with a small limit closes a batch, so that it can fill one while another is
// in flight. It returns 0 for any other limit.
func halfOf(inFlight int) int {
	half := max(1, inFlight/2)
	switch {
	case inFlight > smallInFlight:
		return 0
	case half > smallObjectMax:
		return half - half%pageBytes
	}
	return half
}

// add puts an entry into the open batch, or into a new one if that is full. It returns the batch
// and the entry's index in it. The caller has checked size against the limits.
func (c *batcher) add(headers []Header, data []byte, size int) (*batch, int) {
	if c.open != nil && !c.fits(c.open, size) {
		c.closeFull()
	}
	b := c.open
	if b == nil {
		b = c.newBatch()
	}
	if c.willFill {
		b.builder.Grow(min(filledBytes(c.target(size), size), fragment.BatchEntriesMax*(size+entryOverheadMax)))
		c.willFill = false
	}
	if err := b.builder.Add(headers, data); err != nil {
		panic(fmt.Sprintf("an entry of %d bytes in a batch of %d: %v", size, b.builder.Len(), err)) // it was checked
	}
	i := b.count
	b.count++
	b.cost += costOf(size)
	c.open = b
	halfFull := c.half != 0 && !c.fits(b, size) // the limit may keep the next entry from coming to close it
	if halfFull || b.count == fragment.BatchEntriesMax {
		c.closeFull()
	}
	return b, i
}

// fits reports whether an entry of so many bytes may join a batch.
func (c *batcher) fits(b *batch, size int) bool {
	after := b.builder.Len() + size + entryOverheadMax
	if c.half != 0 {
		return max(after, b.cost+costOf(size)) <= c.half
	}
	return after <= fragment.BatchBytesTarget || after <= c.target(size)
}

// target returns the size at which a batch of such entries is closed. A log allows only so many batches in flight,
// so their size decides how much of its limit a writer can use. The target is the smallest that lets it use three
// quarters, because on a slow link other logs wait for whole batches. It is a power of two, so that whole batches
// fill a fragment. A small limit has a target of its own: see halfOf.
func (c *batcher) target(size int) int {
	if c.half != 0 {
		return c.half
	}
	depth := fragment.InFlightMax
	if c.deep {
		depth = fragment.InFlightDeepMax
	}
	needed := c.inFlight / depth / 4 * 3
	target := fragment.BatchBytesTarget
	for target < batchTargetMax && filledBytes(target, size) < needed {
		target *= 2
	}
	return target
}

// filledBytes returns how much of a batch of target bytes whole entries of one size can fill, at most. The batch's
// header leaves them less than target.
func filledBytes(target, size int) int {
	entries := (target - 1) / max(size, 1)
	return min(entries*(size+entryOverheadMax), target)
}

func (c *batcher) newBatch() *batch {
	return &batch{builder: fragment.BatchBuilder{Limits: c.limits}, done: make(chan struct{})}
}

// closeBatch closes the open batch, if there is one.
func (c *batcher) closeBatch() {
	if b := c.open; b != nil {
		c.queue = append(c.queue, b)
		c.open, c.due = nil, false
	}
}

func (c *batcher) closeFull() {
	c.closeBatch()
	c.willFill = true
}

// push queues a complete batch after all entries that were added so far.
func (c *batcher) push(b *batch) {
	c.closeBatch()
	c.queue = append(c.queue, b)
}

// take removes and returns the next batch to send, or nil. Closed batches come first. The open
// batch is taken only if it is due, or if the writer is idle.
func (c *batcher) take(idle bool) *batch {
	if len(c.queue) == 0 && (c.due || idle) {
		c.closeBatch()
	}
	if len(c.queue) == 0 {
		return nil
	}
	b := c.queue[0]
	c.queue[0] = nil
	if len(c.queue) == 1 {
		c.queue = c.queue[:0] // the next batch reuses the array
	} else {
		c.queue = c.queue[1:]
	}
	return b
}

// ready reports whether there is something to take.
func (c *batcher) ready() bool { return len(c.queue) > 0 || c.due }

func (c *batcher) empty() bool { return c.open == nil && len(c.queue) == 0 }

// atomicBatch puts all entries into one batch. It fails if they do not fit.
func (c *batcher) atomicBatch(entries []Entry) (*batch, error) {
	b := c.newBatch()
	switch {
	case len(entries) == 0:
		return nil, fmt.Errorf("%w: a batch without entries", ErrInvalid)
	case len(entries) > fragment.BatchEntriesMax:
		return nil, &LimitError{What: "batch entries", Limit: fragment.BatchEntriesMax, Value: uint64(len(entries))}
	}
	for _, e := range entries {
		if err := b.builder.Add(e.Headers, e.Data); err != nil {
			return nil, limitError(err)
		}
		b.cost += costOf(entryBytes(e.Headers, e.Data))
	}
	b.count = len(entries)
	return b, nil
}

// entryBytes is the size of an entry, as limits count it.
func entryBytes(headers []Header, data []byte) int {
	n := len(data)
	for _, h := range headers {
		n += varintLen(len(h.Key)) + len(h.Key) + varintLen(len(h.Value)) + len(h.Value)
	}
	return n
}

func varintLen(n int) int {
	size := 1
	for ; n >= 0x80; n >>= 7 {
		size++
	}
	return size
}

func costOf(entryBytes int) int { return max(entryBytes, entryCostMin) }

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

	// turn is set in a batch without entries that keeps the place of an atomic append: see append.go. It is
	// also set while the final entry of a large value waits for its chunks: see AppendValueAsync.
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
