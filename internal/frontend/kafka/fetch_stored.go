package kafka

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/records"
)

// takesAsSent reports whether the client can get the batch of a range as its producer sent it.
// As in Kafka, that includes the records before the client's offset. It never includes those
// that are trimmed, or behind the end of a fork's shared part.
func (f *fetching) takesAsSent(p *fetchPart, g records.Range) bool {
	b := g.Batch
	whole := b.Codec() == fragment.CodecKafka && b.From() >= p.bounds.First && g.To == b.To()
	readable := g.Codec() != records.Zstd || f.version >= zstdVersion
	return whole && readable && (!g.HidesValues || !records.MayHaveValues(b))
}

// addAsSent adds a whole batch, or nothing. Only the first batch of a response may exceed the limits.
func (f *fetching) addAsSent(p *fetchPart, b fragment.Batch) {
	size := b.KafkaLen()
	room := min(p.room, f.room)
	p.full = size > room
	if p.full && f.bytes > 0 {
		f.postpone(p, size)
		return
	}
	if !f.reserve(2 * size) {
		p.full = false // the batch is tried again when there is memory
		return
	}
	p.grow(size, room)
	p.data = b.AppendKafka(p.data)
	f.count(p, size, b.To())
}

// grow makes space for size more bytes, where at most room may still come.
func (p *fetchPart) grow(size, room int) {
	if cap(p.data)-len(p.data) < size {
		grown := append(buffer(max(len(p.data)+size, min(4*len(p.data), len(p.data)+room))), p.data...)
		recycle(p.data)
		p.data = grown
	}
}
