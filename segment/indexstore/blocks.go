package indexstore

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// Sizes say how an index is split, in bytes. Readers do not depend on them.
type Sizes struct {
	Whole     int // an index up to this size is not split
	Block     int // about what one lookup fetches
	RowPart   int
	StatePart int // at most what a cut writes, twice, if one log's state has changed
}

// Limits are the sizes in use. Tests lower them before they write, so that small indexes are split.
var Limits = Sizes{Whole: 64 << 10, Block: 32 << 10, RowPart: 8 << 20, StatePart: 256 << 10}

// What the items of a block usually take, in bytes.
const (
	rowBytes        = 24
	logBytes        = 32
	droppedBytes    = 12
	producerBytes   = 40
	batchBytes      = 16
	kafkaBytes      = 16
	kafkaBatchBytes = 8
)

// ProducerBytes is about what a producer takes in an index or a fragment.
func ProducerBytes(p *fragment.ProducerState) int {
	return producerBytes + len(p.Name) + batchBytes*len(p.Batches)
}

// stateBytes is about what a log takes in a state block.
func stateBytes(s fragment.LogState) int {
	n := logBytes + s.Stream.EncodedMax() + s.Txns.EncodedMax()
	for i := range s.Producers {
		n += ProducerBytes(&s.Producers[i])
	}
	if s.Kafka != nil {
		for _, p := range s.Kafka.Producers {
			n += kafkaBytes + kafkaBatchBytes*len(p.Batches)
		}
	}
	return n
}

// exceeds reports whether an index is certainly larger than limit, without encoding it.
func exceeds(x *fragment.Index, limit int) bool {
	const itemBytesMin = 7 // of a row, and of any kind of producer
	items := 0
	for _, l := range x.Logs {
		items += len(l.Rows)
	}
	for _, s := range x.States {
		items += len(s.Producers)
		if s.Kafka != nil {
			items += len(s.Kafka.Producers)
		}
	}
	return items*itemBytesMin > limit
}

// endOf returns what a row block has of a state.
func endOf(s fragment.LogState) fragment.LogState {
	s.Producers = nil
	s.Stream = nil
	s.Kafka = nil
	s.Txns = nil
	return s
}

// Ends returns the states without what state blocks have: producers, streams and transactions.
func Ends(states []fragment.LogState) []fragment.LogState {
	var ends []fragment.LogState
	for _, s := range states {
		ends = append(ends, endOf(s))
	}
	return ends
}

// WithProducers returns a log's state from its entries in a row block and in a state block.
func WithProducers(end, of fragment.LogState) fragment.LogState {
	end.Producers = of.Producers
	end.Stream = of.Stream
	end.Kafka = of.Kafka
	end.Txns = of.Txns
	return end
}

// producersOf returns what the state blocks have of states. A log's end is not part of that, so an
// append without a producer changes no state part.
func producersOf(states []fragment.LogState) (all []fragment.LogState) {
	for _, s := range states {
		if len(s.Producers) > 0 || s.Stream != nil || s.Kafka != nil || s.Txns != nil {
			all = append(all, WithProducers(fragment.LogState{Log: s.Log}, s))
		}
	}
	return all
}

// stateBlocks groups the result of producersOf. A log's state is never split: admission bounds it.
func stateBlocks(states []fragment.LogState, limit int) iter.Seq2[Position, *fragment.Index] {
	return func(yield func(Position, *fragment.Index) bool) {
		for len(states) > 0 {
			n, size := 0, 0
			for n < len(states) && size < limit {
				size += stateBytes(states[n])
				n++
			}
			if !yield(Position{Log: states[0].Log}, &fragment.Index{States: states[:n]}) {
				return
			}
			states = states[n:]
		}
	}
}

// rowBlock is a row block, or one that is being filled.
type rowBlock struct {
	first Position
	index *fragment.Index
	bytes int
}

// rowSplitter distributes the rows and ends of an index over blocks.
type rowSplitter struct {
	whole  *fragment.Index
	limit  int
	blocks []*rowBlock
}

// rowBlocks splits the rows and the ends of x. The rows of one log may fill many blocks, and each of those has its end.
func rowBlocks(x *fragment.Index, limit int) []*rowBlock {
	s := &rowSplitter{whole: x, limit: limit}
	logs, states := x.Logs, x.States
	dropped := x.Dropped
	for len(logs) > 0 || len(states) > 0 || len(dropped) > 0 {
		log := fragment.LogID(math.MaxUint64)
		if len(logs) > 0 {
			log = logs[0].Log
		}
		if len(dropped) > 0 {
			log = min(log, dropped[0].Log)
		}
		var end []fragment.LogState // one or none
		if len(states) > 0 && states[0].Log <= log {
			log, end = states[0].Log, Ends(states[:1])
			states = states[1:]
		}
		n := 0
		for n < len(logs) && logs[n].Log == log {
			n++
		}
		s.addLog(log, end, logs[:n])
		logs = logs[n:]
		for ; len(dropped) > 0 && dropped[0].Log == log; dropped = dropped[1:] {
			s.addDropped(dropped[0])
		}
	}
	if x.Compacted {
		s.listObjects()
	}
	return s.blocks
}

func (s *rowSplitter) addLog(log fragment.LogID, end []fragment.LogState, attachments []fragment.IndexLog) {
	b := s.last()
	if b == nil || b.bytes >= s.limit {
		b = s.begin(Position{Log: log})
	}
	b.index.States = append(b.index.States, end...)
	b.bytes += logBytes
	var next Position // of a block that would begin behind the log's rows so far; zero before its first
	for _, l := range attachments {
		for rows := l.Rows; len(rows) > 0; {
			if b.bytes >= s.limit && next != (Position{}) {
				b = s.begin(next)
				b.index.States = append(b.index.States, end...)
			}
			n := min(len(rows), max(s.limit-b.bytes, 0)/rowBytes+1)
			b.index.Logs = append(b.index.Logs, fragment.IndexLog{Log: log, Attachment: l.Attachment, Rows: rows[:n]})
			b.bytes += n * rowBytes
			next = Position{Log: log, Attachment: l.Attachment, LSN: rows[n-1].End()}
			rows = rows[n:]
		}
		next = Position{Log: log, Attachment: l.Attachment + 1}
	}
}

// addDropped puts a span of the last log into the block that would have a row with its first LSN.
func (s *rowSplitter) addDropped(d fragment.Dropped) {
	at := Position{Log: d.Log, Attachment: d.Attachment, LSN: d.From}
	i := len(s.blocks) - 1
	for s.blocks[i].first.Compare(at) > 0 {
		i--
	}
	b := s.blocks[i]
	b.index.Dropped = append(b.index.Dropped, d)
	b.bytes += droppedBytes
}

func (s *rowSplitter) last() *rowBlock {
	if len(s.blocks) == 0 {
		return nil
	}
	return s.blocks[len(s.blocks)-1]
}

func (s *rowSplitter) begin(at Position) *rowBlock {
	b := &rowBlock{first: at, index: &fragment.Index{From: s.whole.From, To: s.whole.To, Compacted: s.whole.Compacted}}
	s.blocks = append(s.blocks, b)
	return b
}

// listObjects gives each block of a compacted index the objects that its rows are in. Those that no
// row is in go to the first block, so that the blocks together keep what the index keeps.
func (s *rowSplitter) listObjects() {
	bytes := make(map[fragment.ObjectID]uint32, len(s.whole.Objects))
	for _, o := range s.whole.Objects {
		bytes[o.ID] = o.Bytes
	}
	unlisted := maps.Clone(bytes)
	for i, b := range slices.Backward(s.blocks) {
		listed := make(map[fragment.ObjectID]uint32)
		for _, l := range b.index.Logs {
			for _, r := range l.Rows {
				if size, kept := bytes[r.Object()]; kept && !r.Lost {
					listed[r.Object()] = size
					delete(unlisted, r.Object())
				}
			}
		}
		if i == 0 {
			maps.Copy(listed, unlisted)
		}
		b.index.Objects = objectList(listed)
	}
}

func objectList(bytes map[fragment.ObjectID]uint32) (all []fragment.IndexObject) {
	for _, id := range slices.SortedFunc(maps.Keys(bytes), fragment.ObjectID.Compare) {
		all = append(all, fragment.IndexObject{ID: id, Bytes: bytes[id]})
	}
	return all
}

// joinRows is the inverse of rowBlocks.
func joinRows(r *Root, blocks []*fragment.Index) (*fragment.Index, error) {
	x := &fragment.Index{From: r.From, To: r.To, Compacted: r.Compacted}
	objects := make(map[fragment.ObjectID]uint32)
	for _, b := range blocks {
		if b.From != r.From || b.To != r.To || b.Compacted != r.Compacted {
			return nil, fmt.Errorf("a row block of objects [%d, %d) belongs to another index", b.From, b.To)
		}
		for _, l := range b.Logs {
			if n := len(x.Logs) - 1; n >= 0 && x.Logs[n].Log == l.Log && x.Logs[n].Attachment == l.Attachment {
				x.Logs[n].Rows = append(x.Logs[n].Rows, l.Rows...)
			} else {
				x.Logs = append(x.Logs, l)
			}
		}
		x.Dropped = append(x.Dropped, b.Dropped...)
		for _, s := range b.States {
			if n := len(x.States) - 1; n < 0 || x.States[n].Log != s.Log {
				x.States = append(x.States, s)
			}
		}
		for _, o := range b.Objects {
			objects[o.ID] = o.Bytes
		}
	}
	x.Objects = objectList(objects)
	return x, nil
}

// joinStates adds the states of state blocks to the ends in x.
func joinStates(x *fragment.Index, blocks []*fragment.Index) error {
	ends := x.States
	for _, b := range blocks {
		for _, s := range b.States {
			for len(ends) > 0 && ends[0].Log < s.Log {
				ends = ends[1:]
			}
			if len(ends) == 0 || ends[0].Log != s.Log {
				return fmt.Errorf("it has producers of log %d, but not that log's end", s.Log)
			}
			ends[0] = WithProducers(ends[0], s)
		}
	}
	return nil
}
