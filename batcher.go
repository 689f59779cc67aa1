package wpd

import (
	"fmt"

	"github.com/wpd-io/wpd/fragment"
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
