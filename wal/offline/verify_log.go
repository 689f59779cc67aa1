package offline

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// producersMax bounds the producers that are tracked per log during verification. Beyond it, the most recently seen are
// kept.
const producersMax = 16384

// logCheck follows a log from batch to batch.
type logCheck struct {
	log        *Log
	name       string
	attachment fragment.Attachment // of the last batch
	end        fragment.LSN        // after the last batch
	time       fragment.Micros
	producers  map[fragment.ProducerID]*producerCheck
	// losses counts the breaks in the series of batches. State from before the last break is only a lower bound.
	losses, timeAt int
}

type producerCheck struct {
	epoch fragment.ProducerEpoch
	last  uint64
	at    int // the value of losses when last was seen
	time  fragment.Micros
}

func newLogCheck(l *Log) *logCheck {
	c := &logCheck{log: l, name: l.Name, end: 1, producers: make(map[fragment.ProducerID]*producerCheck)}
	if len(l.places) == 0 || l.places[0].first > 1 || l.places[0].attached == nil {
		c.skip()
	}
	return c
}

// skip says that batches are missing.
func (c *logCheck) skip() { c.losses++ }

// next checks the next batch, and returns what is out of order.
func (c *logCheck) next(b fragment.Batch) (wrong []string) {
	if b.Attachment() != c.attachment {
		c.enter(b.Attachment())
	}
	// A compacted cut lacks trimmed batches, and is read by object, not by LSN.
	if b.From() < c.end {
		c.restart()
	} else if b.From() > c.end {
		c.skip()
	}
	c.end = b.To()
	if c.timeAt == c.losses && b.FirstTime() < c.time {
		wrong = append(wrong, fmt.Sprintf("was appended %d µs before the batch that precedes it", c.time-b.FirstTime()))
	}
	c.time, c.timeAt = max(c.time, b.Time()), c.losses
	id := b.Producer()
	if id == 0 { // posted over HTTP
		return wrong
	}
	p := c.producers[id]
	switch first := b.FirstSeq(); {
	case p == nil && c.losses == 0 && first != 1 && !c.mayBeImported(id):
		wrong = append(wrong, fmt.Sprintf("is the first of producer %#x, with sequence %d", id, first))
	case p != nil && (first <= p.last || p.at == c.losses && first != p.last+1):
		wrong = append(wrong, fmt.Sprintf("has sequence %d of producer %#x, %d comes next", first, id, p.last+1))
	}
	if p == nil {
		c.evictProducers()
		p = &producerCheck{}
		c.producers[id] = p
	}
	if b.ProducerEpoch() < p.epoch {
		wrong = append(wrong, fmt.Sprintf("is of epoch %d of producer %#x, which was at %d", b.ProducerEpoch(), id, p.epoch))
	}
	*p = producerCheck{epoch: max(p.epoch, b.ProducerEpoch()), last: max(p.last, b.LastSeq()), at: c.losses, time: b.Time()}
	return wrong
}

// mayBeImported reports whether a producer got its id while the log was importing. It may then go on with the
// sequence that it had in the source.
func (c *logCheck) mayBeImported(id fragment.ProducerID) bool {
	if c.log.Import == nil {
		return false
	}
	for _, p := range c.log.places {
		if p.attachment == fragment.Attachment(id>>32) && p.attached != nil {
			return p.attached.Import.Active()
		}
	}
	return true
}

// noteImported takes the sequences of imported producers from a state, unless that is of another point in the log.
func (c *logCheck) noteImported(s fragment.LogState) {
	if c.log.Import == nil || s.End != c.end {
		return
	}
	for _, p := range s.Producers {
		if c.producers[p.ID] == nil && c.mayBeImported(p.ID) {
			c.evictProducers()
			c.producers[p.ID] = &producerCheck{epoch: p.Epoch, last: p.Last, at: c.losses, time: p.Time}
		}
	}
}

// enter begins an extent. Extents are visited in the order of their chains, which differs from the order of LSNs if the
// log moved back and forth between chains.
func (c *logCheck) enter(a fragment.Attachment) {
	var seen fragment.Attachment
	for _, p := range c.log.places {
		if p.attachment == a {
			break
		}
		if p.next > p.first { // not empty
			seen = p.attachment
		}
	}
	if seen != c.attachment {
		c.restart()
	}
	c.attachment = a
}

// restart forgets what was seen, because it may have come later than the next batch.
func (c *logCheck) restart() {
	c.skip()
	c.producers, c.time = make(map[fragment.ProducerID]*producerCheck), 0
}

// evictProducers forgets the producers that were seen longest ago, if there are too
// many.
func (c *logCheck) evictProducers() {
	if len(c.producers) < producersMax {
		return
	}
	ids := make([]fragment.ProducerID, 0, len(c.producers))
	for id := range c.producers {
		ids = append(ids, id)
	}
	slices.SortFunc(ids, func(a, b fragment.ProducerID) int {
		return cmp.Compare(c.producers[a].time, c.producers[b].time)
	})
	for _, id := range ids[:len(ids)/2] {
		delete(c.producers, id)
	}
	c.skip() // so that an evicted producer that returns is not mistaken for a new one
}
