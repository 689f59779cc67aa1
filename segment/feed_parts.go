package segment

import (
	"iter"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// The maximum encoded sizes of an index's items, in bytes. A producer's name is not included.
const (
	rowBytesMax      = 74
	indexLogBytesMax = 36
	stateBytesMax    = 60
	producerBytesMax = 80
	storedBytesMax   = 40
	deletedBytesMax  = 10
)

// partBytes bounds the items of one part, so that the part fits a frame.
const partBytes = FeedFrameMax - 1<<10

// parts splits an index into one or more indexes of the same range, each of which fits a frame. Merged in order, they
// give the original.
func parts(x *fragment.Index) iter.Seq[*fragment.Index] {
	return func(yield func(*fragment.Index) bool) {
		p := &splitter{all: x, yield: yield}
		p.next()
		for _, l := range x.Logs {
			if !p.log(l) {
				return
			}
		}
		for _, s := range x.States {
			if !p.state(s) {
				return
			}
		}
		yield(p.part)
	}
}

type splitter struct {
	all   *fragment.Index
	yield func(*fragment.Index) bool
	part  *fragment.Index
	bytes int // of part, at most
}

func (p *splitter) next() {
	p.part, p.bytes = &fragment.Index{From: p.all.From, To: p.all.To}, 0
}

// take makes space for an item of n bytes. It returns false if the consumer has stopped the iteration.
func (p *splitter) take(n int) bool {
	if p.bytes+n > partBytes {
		if !p.yield(p.part) {
			return false
		}
		p.next()
	}
	p.bytes += n
	return true
}

func (p *splitter) log(l fragment.IndexLog) bool {
	for rows := l.Rows; len(rows) > 0; {
		if !p.take(indexLogBytesMax + rowBytesMax) {
			return false
		}
		n := min(len(rows), 1+(partBytes-p.bytes)/rowBytesMax)
		p.bytes += (n - 1) * rowBytesMax
		l.Rows, rows = rows[:n], rows[n:]
		p.part.Logs = append(p.part.Logs, l)
	}
	return true
}

// deleted gives the deleted producers of a state parts of their own.
func (p *splitter) deleted(s fragment.LogState) bool {
	for ids := range slices.Chunk(s.Deleted, (partBytes-stateBytesMax)/deletedBytesMax) {
		piece := fragment.LogState{Log: s.Log, Attachment: s.Attachment, Deleted: ids}
		if !p.yield(&fragment.Index{From: p.all.From, To: p.all.To, States: []fragment.LogState{piece}}) {
			return false
		}
	}
	return true
}

// state splits a state by producers; merged, the pieces are the whole.
func (p *splitter) state(s fragment.LogState) bool {
	if len(s.Deleted) > 0 && !p.deleted(s) {
		return false
	}
	s.Deleted = nil
	if s.Kafka != nil && s.Stream != nil && stateBytesMax+s.Stream.EncodedMax()+s.Kafka.EncodedMax()+s.Txns.EncodedMax() > partBytes {
		alone := s // the rest cannot fit behind it, so it begins the next part
		alone.Producers = nil
		alone.Kafka = nil
		alone.Txns = nil
		s.Stream = nil // alone has it
		if !p.state(alone) {
			return false
		}
	}
	if !p.take(stateBytesMax + s.Stream.EncodedMax() + s.Kafka.EncodedMax() + s.Txns.EncodedMax() + s.RecordTimes.EncodedMax()) {
		return false
	}
	p.part.States = append(p.part.States, s)
	piece := &p.part.States[len(p.part.States)-1]
	piece.Producers = nil
	// Only the first piece has these.
	s.Stream = nil
	s.Kafka = nil
	s.Txns = nil
	s.RecordTimes = nil
	for i, x := range s.Producers {
		part := p.part
		if !p.take(producerBytesMax + len(x.Name) + storedBytesMax*len(x.Batches)) {
			return false
		}
		if p.part != part { // the state continues in the new part
			p.bytes += stateBytesMax
			p.part.States = append(p.part.States, s)
			piece = &p.part.States[0]
			piece.Producers = nil
		}
		piece.Producers = append(piece.Producers, s.Producers[i])
	}
	return true
}
