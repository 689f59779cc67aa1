package producers

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// WithoutChecksums returns a producer for a log in which its batches would have other checksums, because it gets another
// id or the log is encrypted. A retry then gets api.ErrStored. The last batch stays, to tell the producer's last LSN.
func WithoutChecksums(p fragment.ProducerState) fragment.ProducerState {
	if n := len(p.Batches); n > 0 {
		last := p.Batches[n-1]
		last.Sum = 0
		p.Batches = []fragment.StoredBatch{last}
		p.Lowest = last.First
	}
	return p
}

// Before returns the named and Kafka producers and the stream of a state as they were when the log ended at an LSN. A state
// remembers only the last batches, so it leaves out the producers that have sent more since, and then exact is false.
//
// Anonymous producers end with their Writers, which belong to one log. A Kafka producer that is left out has
// nothing in flight from before the LSN.
func Before(s fragment.LogState, end fragment.LSN) (before fragment.LogState, exact bool) {
	before.Dropped = s.Dropped
	exact = true
	for _, p := range s.Producers {
		known := false
		if p.Name != "" {
			p, known = namedBefore(p, end)
			exact = exact && known
		}
		if known {
			before.Producers = append(before.Producers, p)
		} else {
			before.Dropped = max(before.Dropped, p.ID)
		}
	}
	before.Kafka = kafkaBefore(s.Kafka, end)
	if s.End <= end {
		before.Stream = s.Stream
	} else if s.Stream != nil && (len(s.Stream.Producers) > 0 || s.Stream.Seq != "") { // they have no LSNs
		exact = false
	}
	return before, exact
}

func namedBefore(p fragment.ProducerState, end fragment.LSN) (_ fragment.ProducerState, known bool) {
	later := slices.IndexFunc(p.Batches, func(b fragment.StoredBatch) bool { return b.From+fragment.LSN(b.Count) > end })
	switch {
	case later < 0:
		p.Batches = slices.Clone(p.Batches)
		return p, true
	case later == 0 && p.Batches[0].First > 1 && p.Batches[0].From != end:
		return p, false
	}
	p.Last = p.Batches[later].First - 1
	p.Lowest = min(p.Lowest, p.Batches[0].First)
	p.Batches = slices.Clone(p.Batches[:later])
	return p, true
}

func kafkaBefore(s *fragment.KafkaState, end fragment.LSN) *fragment.KafkaState {
	if s == nil {
		return nil
	}
	isLater := func(b fragment.KafkaBatch) bool { return b.From+fragment.LSN(b.Count) > end }
	before := &fragment.KafkaState{}
	for _, p := range s.Producers {
		if batches := slices.DeleteFunc(slices.Clone(p.Batches), isLater); len(batches) > 0 {
			before.Producers = append(before.Producers, &fragment.KafkaProducer{ID: p.ID, Epoch: p.Epoch, Batches: batches})
		}
	}
	if len(before.Producers) == 0 {
		return nil
	}
	return before
}
