package fragment

import (
	"cmp"
	"slices"
)

const (
	// StreamProducersFew is how many producers a StreamState without a Floor remembers: those that wrote last.
	StreamProducersFew = 1024
	// streamProducersMax bounds those of one with a Floor. Its writer keeps fewer.
	streamProducersMax = 1 << 15
	attributesBytesMax = 1 << 10
	streamProducerMin  = 4
	streamStateMin     = 6
)

// StreamState is what appends over HTTP have left in a log's state. It is never changed once
// it is shared. A change is a StreamState with only what is new; Merge applies it.
type StreamState struct {
	Version   uint64           // counts the changes by appends
	Closed    uint64           // the Version that closed the log; 0: it is open
	Seq       string           // the highest Stream-Seq
	Used      Micros           // the time of a read that renewed the log's time to live
	Producers []StreamProducer // by Version
	// Floor is the lowest Version of a producer that is remembered.
	// Once a log has one, each change with a producer has it too.
	Floor uint64
}

// StreamProducer is the last request of a producer that appends over HTTP.
type StreamProducer struct {
	Name            string
	Epoch, Sequence uint64
	Version         uint64 // of the change that the request made
}

// Merge returns the state that has the changes of both. Either may be nil. Order and
// repetition do not matter, so all who read a chain arrive at the same bytes.
func (s *StreamState) Merge(t *StreamState) *StreamState {
	if s == nil || t == nil {
		return cmp.Or(s, t)
	}
	merged := &StreamState{
		Version: max(s.Version, t.Version), Closed: max(s.Closed, t.Closed), Seq: max(s.Seq, t.Seq), Used: max(s.Used, t.Used),
		Floor: max(s.Floor, t.Floor),
	}
	all := mergeStreamProducers(s.Producers, t.Producers)
	first := max(0, len(all)-StreamProducersFew)
	if merged.Floor != 0 {
		first, _ = slices.BinarySearchFunc(all, StreamProducer{Version: merged.Floor}, byVersion)
	}
	merged.Producers = all[first:]
	return merged
}

func byVersion(x, y StreamProducer) int { return cmp.Compare(x.Version, y.Version) }

func mergeStreamProducers(a, b []StreamProducer) []StreamProducer {
	if len(a) < len(b) {
		a, b = b, a
	}
	if len(b) == 0 {
		return a
	}
	if len(b) == 1 && b[0].Version > a[len(a)-1].Version { // each append comes here
		if i := slices.IndexFunc(a, func(p StreamProducer) bool { return p.Name == b[0].Name }); i >= 0 {
			return slices.Concat(a[:i], a[i+1:], b)
		}
		return slices.Concat(a, b)
	}
	few := make(map[string]StreamProducer, len(b))
	for _, p := range b {
		few[p.Name] = p
	}
	all := make([]StreamProducer, 0, len(a)+len(b))
	for _, p := range a {
		if other, ok := few[p.Name]; ok {
			if other.Version > p.Version {
				continue
			}
			delete(few, p.Name)
		}
		all = append(all, p)
	}
	for _, p := range b {
		if _, ok := few[p.Name]; ok {
			all = append(all, p)
		}
	}
	if !slices.IsSortedFunc(all, byVersion) {
		slices.SortStableFunc(all, byVersion)
	}
	return all
}

// EncodedMax is the most bytes that the producer takes in a directory.
func (p StreamProducer) EncodedMax() int { return 32 + len(p.Name) }

// EncodedMax is the most bytes that the state takes in a directory. s may be nil.
func (s *StreamState) EncodedMax() int {
	if s == nil {
		return 0
	}
	n := 48 + len(s.Seq)
	for _, p := range s.Producers {
		n += p.EncodedMax()
	}
	return n
}

// The streams section adds to the sections before it, which have no room for more fields. Its
// items name what they belong to by its position in that section.

func (d *Directory) indexStates() []LogState {
	if d.Index == nil {
		return nil
	}
	return d.Index.States
}

func hasStream(s LogState) bool     { return s.Stream != nil }
func hasAttributes(a Attached) bool { return a.Attributes != "" }

func (d *Directory) hasStreams() bool {
	return slices.ContainsFunc(d.Attached, hasAttributes) || slices.ContainsFunc(d.States, hasStream) || slices.ContainsFunc(d.indexStates(), hasStream)
}

// hasStreamFloors reports whether a stream's state has a Floor. The
// streams section then has another tag, and a floor in each state.
func (d *Directory) hasStreamFloors() bool {
	has := func(s LogState) bool { return s.Stream != nil && s.Stream.Floor != 0 }
	return slices.ContainsFunc(d.States, has) || slices.ContainsFunc(d.indexStates(), has)
}

// appendSparse encodes the items that have something, each behind its position.
func appendSparse[T any](dst []byte, items []T, has func(T) bool, encode func([]byte, T) []byte) []byte {
	var body []byte
	n := uint64(0)
	for i, x := range items {
		if has(x) {
			body = encode(appendUvarint(body, uint64(i)), x)
			n++
		}
	}
	return append(appendUvarint(dst, n), body...)
}

func decodeSparse[T any](c *cursor, items []T, itemMin int, decode func(*T)) {
	next := uint64(0)
	for range c.count(itemMin) {
		i := c.uvarint()
		if i < next || i >= uint64(len(items)) {
			c.fail("streams: position %d is out of order, or beyond the %d items that there are", i, len(items))
		}
		if c.err != nil {
			return
		}
		decode(&items[i])
		next = i + 1
	}
}

func (d *Directory) appendStreams(dst []byte) []byte {
	dst = appendSparse(dst, d.Attached, hasAttributes, func(dst []byte, a Attached) []byte { return appendBytes(dst, a.Attributes) })
	floors := d.hasStreamFloors()
	state := func(dst []byte, of LogState) []byte {
		if floors {
			dst = appendUvarint(dst, of.Stream.Floor)
		}
		return appendStream(dst, of)
	}
	return appendSparse(appendSparse(dst, d.States, hasStream, state), d.indexStates(), hasStream, state)
}

func appendStream(dst []byte, of LogState) []byte {
	s := of.Stream
	dst = appendUvarint(appendUvarint(dst, s.Version), s.Closed)
	dst = appendMicros(appendBytes(dst, s.Seq), s.Used)
	dst = appendUvarint(dst, uint64(len(s.Producers)))
	for _, p := range s.Producers {
		dst = appendUvarint(appendBytes(dst, p.Name), p.Epoch)
		dst = appendUvarint(appendUvarint(dst, p.Sequence), p.Version)
	}
	return dst
}

func (d *Directory) decodeStreams(c *cursor, floors bool) {
	if d.hasStreams() {
		c.fail("two sections of streams")
	}
	decodeSparse(c, d.Attached, 2, func(a *Attached) {
		if a.Attributes = c.string(attributesBytesMax); a.Attributes == "" {
			c.fail("streams: empty attributes")
		}
	})
	state := func(of *LogState) { c.stream(of, floors) }
	decodeSparse(c, d.States, streamStateMin, state)
	decodeSparse(c, d.indexStates(), streamStateMin, state)
	if !d.hasStreams() || floors != d.hasStreamFloors() {
		c.fail("an empty section")
	}
}

func (c *cursor) stream(of *LogState, floors bool) {
	floor, most := uint64(0), StreamProducersFew
	if floors {
		floor = c.uvarint()
	}
	if floor != 0 {
		most = streamProducersMax
	}
	s := &StreamState{Version: c.uvarint(), Closed: c.uvarint(), Seq: c.string(nameBytesMax), Used: c.micros(), Floor: floor}
	n := c.count(streamProducerMin)
	if n > most {
		c.fail("streams: %d producers of log %d, at most %d", n, of.Log, most)
		return
	}
	s.Producers = sliceFor[StreamProducer](n)
	for i := range n {
		p := StreamProducer{Name: c.string(nameBytesMax), Epoch: c.uvarint(), Sequence: c.uvarint(), Version: c.uvarint()}
		if p.Version < floor || i > 0 && p.Version <= s.Producers[i-1].Version {
			c.fail("streams: producers of log %d are out of order", of.Log)
		}
		s.Producers = append(s.Producers, p)
	}
	of.Stream = s
}
