package producers

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/api"
)

// idleMax is how long an anonymous producer is remembered after its last
// batch.
const idleMax = fragment.Micros(10 * time.Minute / time.Microsecond)

// inUseMax is how long after its last batch an anonymous producer counts as in use. Nothing tells a log that a client has
// crashed or given up, so that client's place must come back by itself. Its state stays for idleMax, to answer retries.
const inUseMax = fragment.Micros(10 * time.Second / time.Microsecond)

// sweepEvery bounds how often a table at its limit visits all producers.
const sweepEvery = time.Second

// A log's attach record has its whole table, and must fit into one fragment. So from newBytesMax on the table takes
// no new producer, and from bytesMax on no producer may have more batches remembered than before.
const (
	newBytesMax = 7 << 20
	bytesMax    = 8 << 20
	// idleBytesMax leaves room for named producers. From this size on, idle anonymous ones keep their places.
	idleBytesMax = newBytesMax / 2
)

// Table is a log's producer table as of its assigned tail. The zero value is an
// empty table that can only be read. Not safe for concurrent use.
type Table struct {
	byID    map[fragment.ProducerID]*fragment.ProducerState
	byName  map[string]fragment.ProducerID
	dropped fragment.ProducerID   // the highest one forgotten or deleted
	bytes   int                   // about what the states take when they are stored
	given   uint64                // ids given out under the present attachment
	most    int                   // bounds the anonymous ones that are in use
	closed  []fragment.ProducerID // anonymous ones that wait for Reuse, oldest first
	oldest  fragment.Micros       // no named one has an earlier Time
	idle    int                   // anonymous ones that were neither closed nor in use at swept
	swept   time.Time
}

// New returns the table of a log's state, and takes ownership of s.Producers. The
// table admits up to anonymousMax anonymous producers that are in use.
func New(s fragment.LogState, anonymousMax int) Table {
	p := Table{
		byID:    make(map[fragment.ProducerID]*fragment.ProducerState, len(s.Producers)),
		byName:  make(map[string]fragment.ProducerID),
		dropped: s.Dropped,
		most:    anonymousMax,
	}
	for i := range s.Producers {
		p.Put(&s.Producers[i])
	}
	return p
}

// Put adds or replaces a producer, and takes ownership of s.
func (p *Table) Put(s *fragment.ProducerState) {
	if old := p.byID[s.ID]; old != nil {
		p.bytes -= indexstore.ProducerBytes(old)
	}
	p.bytes += indexstore.ProducerBytes(s)
	p.byID[s.ID] = s
	if s.Name != "" {
		p.byName[s.Name] = s.ID
		p.oldest = min(p.oldest, s.Time)
	}
}

// States returns the whole table, by id.
func (p *Table) States() []fragment.ProducerState {
	all := make([]fragment.ProducerState, 0, len(p.byID))
	for _, s := range p.byID {
		c := *s
		c.Batches = slices.Clone(s.Batches)
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b fragment.ProducerState) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// NextID gives out a producer id. Ids ascend within the log and are never reused, because they contain the attachment.
func (p *Table) NextID(a fragment.Attachment) fragment.ProducerID {
	p.given++
	return fragment.ProducerID(uint64(a)<<32 | p.given)
}

// Highest is the highest id that was given out under the attachment, or any
// before it.
func (p *Table) Highest(a fragment.Attachment) fragment.ProducerID {
	return fragment.ProducerID(uint64(a)<<32 | p.given)
}

// Attached tells the table that the log has a new attachment, under which no id
// has been given out yet. Closed producers stay out of use: see Close.
func (p *Table) Attached() { p.given, p.closed = 0, nil }

// Dropped returns the highest id of a producer that was forgotten or deleted.
func (p *Table) Dropped() fragment.ProducerID { return p.dropped }

// Len returns the number of producers.
func (p *Table) Len() int { return len(p.byID) }

// NamedLen returns the number of named producers.
func (p *Table) NamedLen() int { return len(p.byName) }

// Find returns the producer with the name or, if name is empty, with the id. It
// returns nil if there is none. The caller must not change the result.
func (p *Table) Find(name string, id fragment.ProducerID) *fragment.ProducerState {
	if name != "" {
		id = p.byName[name]
	}
	return p.byID[id]
}

// Delete forgets a producer that is in the table. Its id is refused from then on.
func (p *Table) Delete(id fragment.ProducerID) {
	s := p.byID[id]
	p.bytes -= indexstore.ProducerBytes(s)
	p.dropped = max(p.dropped, id)
	delete(p.byID, id)
	if p.byName[s.Name] == id {
		delete(p.byName, s.Name)
	}
}

// IdleNamed returns the named producers that have neither appended nor been opened since the given time, in
// ascending order. It visits the table only if there may be one.
func (p *Table) IdleNamed(since fragment.Micros) (ids []fragment.ProducerID) {
	if since <= p.oldest {
		return nil
	}
	p.oldest = math.MaxInt64
	for _, id := range p.byName {
		used := p.byID[id].Time
		p.oldest = min(p.oldest, used)
		if used < since {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// sweep forgets the anonymous producers that have sent nothing for idleMax, and counts the other idle ones.
func (p *Table) sweep() {
	if time.Since(p.swept) < sweepEvery {
		return
	}
	p.swept = time.Now()
	p.idle = 0
	at := now()
	for id, s := range p.byID {
		switch {
		case s.Name != "":
		case s.Time < at-idleMax:
			p.Delete(id)
		case s.Time < at-inUseMax:
			p.idle++
		}
	}
	p.closed = slices.DeleteFunc(p.closed, func(id fragment.ProducerID) bool { return p.byID[id] == nil })
	for _, id := range p.closed {
		if p.byID[id].Time < at-inUseMax {
			p.idle--
		}
	}
}

// unclosed counts the anonymous producers that are not closed.
func (p *Table) unclosed() int { return len(p.byID) - len(p.byName) - len(p.closed) }

// allInUse reports whether as many anonymous producers are in use as the table admits.
func (p *Table) allInUse() bool {
	if p.unclosed() < p.most {
		return false
	}
	p.sweep()
	return p.unclosed()-p.idle >= p.most
}

func now() fragment.Micros { return fragment.Micros(time.Now().UnixMicro()) }

// Admit returns an *api.LimitError if id is new and the table has no place for
// another anonymous producer. It drops idle producers first if it must.
func (p *Table) Admit(id fragment.ProducerID) error {
	if p.byID[id] != nil {
		return nil
	}
	if p.allInUse() {
		return &api.LimitError{What: "anonymous producers of a log in 10 seconds", Limit: uint64(p.most), Value: uint64(p.most) + 1}
	}
	if p.unclosed() >= p.most && p.bytes >= idleBytesMax {
		return &api.LimitError{What: "anonymous producers of a log in 10 minutes", Limit: uint64(p.unclosed()), Value: uint64(p.unclosed()) + 1}
	}
	return p.AdmitBytes()
}

// AdmitBytes returns an *api.LimitError if the table is too large for another producer of any kind.
func (p *Table) AdmitBytes() error { return p.checkBytes(newBytesMax) }

// AdmitBatch is Admit for a batch's producer. It also refuses a batch that makes a full table larger.
func (p *Table) AdmitBatch(b fragment.Batch) error {
	s := p.byID[b.Producer()]
	if s == nil {
		return p.Admit(b.Producer())
	}
	full := len(s.Batches) == fragment.InFlightDeepMax || len(s.Batches) == s.BatchesMax() && !b.DeepPipeline()
	replacesOne := full || len(s.Batches) > 0 && s.Batches[0].End() <= b.LowestSeq()
	if replacesOne {
		return nil
	}
	return p.checkBytes(bytesMax)
}

func (p *Table) checkBytes(limit int) error {
	if p.bytes >= limit {
		p.sweep()
	}
	if p.bytes >= limit {
		return &api.LimitError{What: "bytes of a log's producers", Limit: uint64(limit), Value: uint64(p.bytes)}
	}
	return nil
}

// Used returns how near the table is to the size at which it takes no new producer; 1 at that size.
func (p *Table) Used() float64 { return float64(p.bytes) / newBytesMax }

// Verdict is what becomes of a batch.
type Verdict int

const (
	Next    Verdict = iota // it comes next
	Stored                 // it is already stored: return its original LSNs
	Refused                // it is refused
)

// Check decides what becomes of a batch, judging by its producer alone. A batch
// that is stored already gets its acknowledgement, even if its producer is fenced. sum is
// the fragment.StoredBatch.Sum that it has then.
func (p *Table) Check(b fragment.Batch, sum uint32) (Verdict, api.Ack, error) {
	first, last := b.FirstSeq(), b.LastSeq()
	s := p.byID[b.Producer()]
	if s == nil {
		if b.Producer() > p.dropped && first == 1 {
			return Next, api.Ack{}, nil
		}
		return Refused, api.Ack{}, api.ErrUnknownProducer
	}
	i, found := slices.BinarySearchFunc(s.Batches, first, func(x fragment.StoredBatch, seq uint64) int { return cmp.Compare(x.First, seq) })
	if found {
		if x := s.Batches[i]; x.Sum == sum && int(x.Count) == b.Count() {
			return Stored, api.Ack{From: x.From, To: x.From + fragment.LSN(x.Count), Time: x.Time}, nil
		}
	}
	switch {
	case b.ProducerEpoch() < s.Epoch:
		return Refused, api.Ack{}, &api.FencedError{What: "producer epoch", Have: uint64(b.ProducerEpoch()), Want: uint64(s.Epoch)}
	case first == s.Last+1:
		return Next, api.Ack{}, nil
	case last <= s.Last && last < firstComparable(s):
		return Refused, api.Ack{}, api.ErrStored
	}
	return Refused, api.Ack{}, &api.SequenceError{Have: first, Last: s.Last, Conflict: first <= s.Last}
}

// firstComparable returns the first sequence from which on a producer's batches are remembered with their checksums.
func firstComparable(s *fragment.ProducerState) uint64 {
	switch {
	case len(s.Batches) == 0:
		return s.Last + 1
	case s.Batches[0].Sum == 0: // see WithoutChecksums
		return s.Batches[0].End()
	}
	return s.Batches[0].First
}

// Remember records a batch that was given its LSNs.
func (p *Table) Remember(b fragment.Batch) {
	s := p.byID[b.Producer()]
	if s == nil {
		s = &fragment.ProducerState{ID: b.Producer()}
		p.Put(s)
	}
	p.bytes -= indexstore.ProducerBytes(s)
	s.Remember(b)
	p.bytes += indexstore.ProducerBytes(s)
}
