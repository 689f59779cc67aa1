package segment

import (
	"cmp"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// Waiter is notified when what it passed to a Writer is durable.
type Waiter interface {
	// Settled is called once: with nil when the data is durable, or with the error that ended the chain. It must not
	// block or call the Writer.
	Settled(err error)
}

// filling is a fragment that takes batches. Guarded by Writer.mu until it is
// sent; then owned by the goroutine that sends it.
type filling struct {
	n        uint64
	since    time.Time // when the first batch or note was added
	lone     bool      // at that time no create was in flight and no burst was arriving
	kept     bool      // held open for announced bytes; see lingerPolicy
	forced   bool      // it is sent even if it holds nothing
	partial  bool      // it was closed before it was full
	builder  fragment.Builder
	attached []fragment.Attached
	logs     map[fragment.LogID]*touched
	waiters  []Waiter
	reserved int64
	backlog  int64 // what it counts in Options.Backlog; always guarded by Writer.mu
	overhead int   // the part of reserved that is not batches
	extra    int   // estimated bytes of everything other than batches
	latest   int   // bytes of the batch that came last

	lastRecord uint64 // number of its last journal record

	observers []createObserver

	directory *fragment.Directory // set by prepare, in order of n
	carryOver *carryOver

	created bool // it is durable; guarded by Writer.mu
	frozen  fragment.Frozen
}

// carryOver is the state that a fragment passes to the next one. It does not
// refer to the fragment's bytes.
type carryOver struct {
	ready chan struct{} // closed once the rest is set
	ends  []fragment.End
	notes []fragment.LogState // states that came without a batch; the next fragment repeats them
	sum   *tally              // of the fragments since the last 64th
}

// touched is what one fragment changes in a log's state.
type touched struct {
	state     fragment.LogState
	producers map[fragment.ProducerID]*fragment.ProducerState
	kafka     map[int64]*fragment.KafkaProducer
}

func newFilling(n uint64) *filling {
	return &filling{n: n, logs: make(map[fragment.LogID]*touched), carryOver: &carryOver{ready: make(chan struct{})}}
}

func (f *filling) empty() bool { return len(f.logs) == 0 && !f.forced }

// size includes the overhead, so that a fragment is full before its appends have taken the whole buffer.
func (f *filling) size() int { return f.builder.Len() + f.extra + f.overhead }

// reserve takes over the reservation of one append.
func (f *filling) reserve(bytes, overhead int) {
	f.reserved += int64(bytes + overhead)
	f.overhead += overhead
}

// full reports whether the fragment should stop waiting for more, given a size limit of most bytes. It is full if
// another batch like the last one would not fit: the client may be at its in-flight limit, and send the next batch only
// once this fragment is durable. A huge batch does not predict the next one, so the estimate is capped.
func (f *filling) full(most int) bool {
	return f.size()+max(1, min(f.latest, fragment.BatchBytesTarget)) > most
}

// hasOtherAttachment reports whether the fragment holds the log under another attachment. A fragment has one slice per
// log, and therefore one attachment.
func (f *filling) hasOtherAttachment(id fragment.LogID, a fragment.Attachment) bool {
	t := f.logs[id]
	return t != nil && t.state.Attachment != a
}

func (f *filling) log(id fragment.LogID, a fragment.Attachment) *touched {
	t := f.logs[id]
	if t == nil {
		t = &touched{producers: make(map[fragment.ProducerID]*fragment.ProducerState)}
		t.state.Log, t.state.Attachment = id, a
		f.logs[id] = t
	}
	return t
}

func (t *touched) producer(id fragment.ProducerID) *fragment.ProducerState {
	p := t.producers[id]
	if p == nil {
		p = &fragment.ProducerState{ID: id}
		t.producers[id] = p
	}
	return p
}

func (f *filling) add(log fragment.LogID, b fragment.Batch, bound fragment.TimeBound) {
	f.builder.Add(log, b, bound)
	f.latest = b.Len()
	t := f.log(log, b.Attachment())
	t.state.End, t.state.Time = b.To(), b.Time()
	if b.Producer() != 0 { // one that was posted over HTTP has none
		t.producer(b.Producer()).Remember(b)
	}
}

// note adds a state that comes with no batch: that of a log when it is
// attached, or a producer that was opened.
func (f *filling) note(s fragment.LogState) {
	f.carryOver.notes = append(f.carryOver.notes, s.Clone())
	t := f.log(s.Log, s.Attachment)
	t.state.End = max(t.state.End, s.End)
	t.state.Time = max(t.state.Time, s.Time)
	t.state.Dropped = max(t.state.Dropped, s.Dropped)
	t.state.Stream = t.state.Stream.Merge(s.Stream)
	t.state.Kafka = t.state.Kafka.Merge(s.Kafka)
	t.state.Txns = t.state.Txns.Merge(s.Txns)
	t.state.RecordTimes = t.state.RecordTimes.Merge(s.RecordTimes)
	for _, p := range s.Producers {
		have := t.producer(p.ID)
		if have.Epoch == 0 { // the producer is new in this fragment
			*have = p
			have.Batches = slices.Clone(p.Batches)
			continue
		}
		// The producer's batches are already recorded here.
		have.DeepPipeline = have.DeepPipeline || p.DeepPipeline
		have.Name, have.Epoch = cmp.Or(p.Name, have.Name), max(have.Epoch, p.Epoch)
		have.Last, have.Lowest, have.Time = max(have.Last, p.Last), max(have.Lowest, p.Lowest), max(have.Time, p.Time)
	}
	if len(s.Deleted) > 0 {
		t.state.Deleted = fragment.LogState{Deleted: t.state.Deleted}.Merge(fragment.LogState{Deleted: s.Deleted}).Deleted
		for _, id := range s.Deleted {
			delete(t.producers, id)
		}
	}
	f.extra += noteBytes(s)
}

// noteBytes is about how much a state takes in a directory.
func noteBytes(s fragment.LogState) int {
	n := 32 + deletedBytesMax*len(s.Deleted) + s.Stream.EncodedMax() + s.Kafka.EncodedMax() + s.Txns.EncodedMax() + s.RecordTimes.EncodedMax()
	for _, p := range s.Producers {
		n += 64 + len(p.Name) + 16*len(p.Batches)
	}
	return n
}

// states returns what the fragment changes, by log and producer.
func (f *filling) states() []fragment.LogState {
	states := make([]fragment.LogState, 0, len(f.logs))
	for _, t := range f.logs {
		for _, p := range t.producers {
			t.state.Producers = append(t.state.Producers, *p)
		}
		slices.SortFunc(t.state.Producers, func(a, b fragment.ProducerState) int { return cmp.Compare(a.ID, b.ID) })
		t.mergeKafka()
		states = append(states, t.state)
	}
	slices.SortFunc(states, func(a, b fragment.LogState) int { return cmp.Compare(a.Log, b.Log) })
	return states
}

// prepare builds the parts of the directory that depend on earlier fragments. It waits until the previous fragment is
// prepared, so that sums and ends are computed in order.
func (f *filling) prepare(prev *carryOver) {
	l := f.carryOver
	if prev != nil {
		<-prev.ready
		l.sum = prev.sum
	}
	defer close(l.ready)
	states := f.states()
	f.directory = &fragment.Directory{Attached: f.attached, States: states}
	if f.extra > notesBytesMax {
		l.notes = nil
	}
	for i := range l.notes { // update them to the log's position at the end of this fragment
		note := &l.notes[i]
		t := f.logs[note.Log]
		note.End = t.state.End
		note.Time = t.state.Time
		note.Txns = t.state.Txns
	}
	if prev != nil {
		f.directory.PrevEnds = prev.ends
		// A producer's name and raised epoch are stored only in a note. Repeating it keeps the loss of one fragment
		// from undoing them.
		f.directory.States = mergeNotes(prev.notes, states)
	}
	slices.SortFunc(f.attached, func(a, b fragment.Attached) int { return cmp.Compare(a.Log, b.Log) })
	for _, s := range f.directory.States {
		l.ends = append(l.ends, fragment.End{Log: s.Log, Attachment: s.Attachment, LSN: s.End})
	}
	if l.sum == nil || f.n%fragment.SumEvery == 1 {
		l.sum = newTally(f.n)
	}
	f.builder.Layout(f.directory)
	l.sum.add(f.n, f.directory)
	if f.n%fragment.SumEvery == 0 && l.sum.encodedMax() <= sumBytesMax {
		f.directory.Index = l.sum.index()
	}
	f.logs = nil
}

// notesBytesMax bounds the notes that the next fragment repeats, for the same
// reason as sumBytesMax.
const notesBytesMax = 2 << 20

// sumBytesMax bounds a sum, so that a full fragment with one stays a single
// PUT. A larger one is left out; a walk then reads the 64 directories.
const sumBytesMax = 4 << 20

// mergeNotes applies a fragment's state changes on top of the previous fragment's notes, by log.
func mergeNotes(notes, later []fragment.LogState) []fragment.LogState {
	if len(notes) == 0 {
		return later
	}
	t := newTally(0)
	t.addStates(notes)
	t.addStates(later)
	return t.index().States
}
