package reading

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
)

// A front end that copies a chunk before it waits for its client only borrows the slices. Such a reader gets them
// where they are, in the buffers of their requests. It also gets several small ones in one chunk, which saves work
// for each slice here and in the client.

// drivenJoinBytes bounds the slices that are joined for a driven reader, whose response may have room for few of them.
const drivenJoinBytes = 64 << 10

// lendable reports whether w's reader would only borrow w, as far as the index shows. Decrypting may wait for a key.
func (w *want) lendable() bool {
	return w.at.key.IsZero() && (w.p.driven || int(w.length) <= w.p.memory.Copied())
}

// needsNoWait reports whether a stream can return a slice without waiting for a marker or reporting a loss.
func needsNoWait(s segment.Slice) bool {
	return len(s.Damage) == 0 && !slices.ContainsFunc(s.Batches, func(b fragment.Batch) bool { return b.Txn() != 0 })
}

// join adds to f, which has the first slice of the queue, the next slices before end that are in memory. It returns
// the want that is first then. A driven reader keeps all of them in its queue, because Plan may step back.
func (p *prefetcher) join(f *fetch, end fragment.LSN) *want {
	first := p.queue[0]
	if first.at.fork != 0 { // its last slice may have to be cut short
		return first
	}
	room := p.memory.Copied()
	if p.driven {
		room = drivenJoinBytes
	}
	room -= int(first.length)

	p.sweep.mu.Lock()
	defer p.sweep.mu.Unlock()
	joined := p.queue[1:1]
	batches := len(f.slice.Batches)
	next := first.row.End()
	for _, w := range p.queue[1:] {
		room -= int(w.length)
		l := w.load
		inMemory := l != nil && l.ready() && l.Err == nil
		sameExtent := w.at.attachment == first.at.attachment
		if room < 0 || w.row.First != next || next >= end || !inMemory || !sameExtent || !needsNoWait(l.Slice) {
			break
		}
		joined = joined[:len(joined)+1]
		next = w.row.End()
		batches += len(l.Slice.Batches)
	}
	if len(joined) == 0 {
		return first
	}
	f.slice.Batches = append(make([]fragment.Batch, 0, batches), f.slice.Batches...)
	for _, w := range joined {
		f.slice.Batches = append(f.slice.Batches, w.load.Slice.Batches...)
		f.row.Count += w.row.Count
		f.shared = f.shared || w.load.SharedBytes > 0
	}
	if !p.driven {
		for range len(joined) {
			p.popLocked()
		}
	}
	return p.queue[0]
}

// unshare copies the batches out of the sweep's buffers, for a reader that may hold them for long.
func (f *fetch) unshare() {
	if f.shared {
		f.slice.Batches = copyBatches(f.slice.Batches, f.from.log)
		f.shared = false
	}
}
