package wpd

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// pipeline holds a writer's producer, and the batches that have sequence numbers of that producer,
// in order. Not safe for concurrent use.
//
// The writer sends the batches of flight in rounds, from front to back. After a failed attempt it
// waits until every attempt is answered, and then starts a new round at the front. flight has at
// most fragment.InFlightMax batches, which is as many as the log remembers of a producer. So the
// log recognises every retry.
type pipeline struct {
	id         fragment.ProducerID
	name       string // empty for an anonymous producer
	epoch      fragment.ProducerEpoch
	generation fragment.Generation
	codec      fragment.Codec
	seq        uint64 // of the next entry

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
func (p *pipeline) full() bool { return len(p.flight) >= fragment.InFlightMax }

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
		p.flight[n] = nil
		n++
	}
	p.flight = p.flight[n:]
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
