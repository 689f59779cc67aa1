package server

import (
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// outgoingChunk is the chunk that a reading is sending, piece by piece. Its unsent batches can be freed during a stall,
// and restored later.
type outgoingChunk struct {
	from, to fragment.LSN
	count    uint64 // of entries
	sparse   sparseID
	bytes    int // of the chunk
	taken    int // <= bytes

	// The unsent bytes are in batches, or in copied, or were freed.
	batches []fragment.Batch
	offset  int                 // bytes already taken from batches[0]
	copied  []byte              // a copy of the unsent bytes, made during a stall
	held    int                 // bytes of budget held for copied
	budget  *semaphore.Weighted // set if held > 0

	pieces [][]byte // the last result of take
}

func (c *outgoingChunk) begin(batches []fragment.Batch, from, to fragment.LSN, bytes int) {
	*c = outgoingChunk{from: from, to: to, bytes: bytes, batches: batches, sparse: sparseIDOf(batches[0]), pieces: c.pieces}
	c.count = api.Chunk{Batches: batches, From: from, To: to}.Count()
}

// sparseID tells apart the batches that one LSN has before and after a cleaning. They may have the same
// length, and the client would report a mix of their bytes as data loss. It is zero for other batches.
type sparseID struct {
	to       fragment.LSN
	checksum uint32
}

func sparseIDOf(b fragment.Batch) sparseID {
	if !b.Sparse() {
		return sparseID{}
	}
	return sparseID{b.To(), b.PayloadChecksum()}
}

// end frees everything.
func (c *outgoingChunk) end() {
	if c.held > 0 {
		c.budget.Release(int64(c.held))
	}
	clear(c.pieces)
	*c = outgoingChunk{pieces: c.pieces[:0]}
}

// lost reports whether unsent bytes were freed, and must be fetched again.
func (c *outgoingChunk) lost() bool { return c.taken < c.bytes && len(c.batches)+len(c.copied) == 0 }

// take returns up to most bytes that come next, in pieces that are valid until
// the next call; none at the end.
func (c *outgoingChunk) take(most int) [][]byte {
	c.pieces = c.pieces[:0]
	piece := func(b []byte) int {
		b = b[:min(len(b), most)]
		c.pieces = append(c.pieces, b)
		most -= len(b)
		c.taken += len(b)
		return len(b)
	}
	if len(c.copied) > 0 {
		c.copied = c.copied[piece(c.copied):]
	}
	for most > 0 && len(c.batches) > 0 {
		b := c.batches[0]
		if c.offset += piece(b.Bytes()[c.offset:]); c.offset == b.Len() {
			c.batches, c.offset = c.batches[1:], 0
		}
	}
	return c.pieces
}

// giveUp drops the batches. It copies their unsent bytes if the budget allows that; otherwise they must be fetched
// again.
func (c *outgoingChunk) giveUp(budget *semaphore.Weighted) {
	if left := c.bytes - c.taken; left > 0 && len(c.batches) > 0 && budget.TryAcquire(int64(left)) {
		c.budget, c.held, c.copied = budget, left, make([]byte, 0, left)
		for _, b := range c.batches {
			c.copied = append(c.copied, b.Bytes()[c.offset:]...)
			c.offset = 0
		}
	}
	c.batches, c.offset = nil, 0
}

// bringBack restores the chunk's batches from the start of a new fetch, and returns how many it used. ok is false if
// the fetch does not begin with them.
func (c *outgoingChunk) bringBack(batches []fragment.Batch) (n int, ok bool) {
	left := c.bytes
	for n < len(batches) && left > 0 {
		left -= batches[n].Len()
		n++
	}
	if left != 0 || sparseIDOf(batches[0]) != c.sparse {
		return 0, false
	}
	c.batches, c.offset = batches[:n], c.taken
	for c.offset >= c.batches[0].Len() {
		c.offset -= c.batches[0].Len()
		c.batches = c.batches[1:]
	}
	return n, true
}
