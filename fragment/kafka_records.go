package fragment

import (
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
)

// The headers of an entry that hold a Kafka record's other fields. A record's own header whose key
// begins with kafkaPrefix gets that prefix a second time.
const (
	kafkaPrefix     = "kafka."
	kafkaKeyHeader  = "kafka.key"
	kafkaTimeHeader = "kafka.time"
	kafkaNullHeader = "kafka.null"
)

// kafkaReader takes the fields of Kafka records. After a field that is cut off, it returns zeros.
type kafkaReader struct {
	b      []byte
	at     int
	bad    bool
	padded bool // a number was not in its shortest form
}

// kafkaField is where a key or a value lies. Its length is -1 if it is null.
type kafkaField struct{ at, n int }

func (f kafkaField) null() bool { return f.n < 0 }

// in returns no bytes for null.
func (f kafkaField) in(b []byte) []byte {
	end := f.at + max(f.n, 0)
	return b[f.at:end:end]
}

type kafkaRecord struct {
	timeDelta, offsetDelta int64
	key, value             kafkaField
	headers, headersAt     int
}

func (r *kafkaReader) varint() int64 {
	var v uint64
	switch b := r.b[r.at:]; {
	case len(b) > 0 && b[0] < 0x80:
		v, r.at = uint64(b[0]), r.at+1
	case len(b) > 1 && b[1]-1 < 0x7f:
		v, r.at = uint64(b[0]&0x7f)|uint64(b[1])<<7, r.at+2
	default:
		var n int
		if v, n = binary.Uvarint(b); n <= 0 {
			r.at, r.bad = len(r.b), true
			return 0
		}
		r.at, r.padded = r.at+n, r.padded || b[n-1] == 0
	}
	return int64(v>>1) ^ -int64(v&1)
}

func (r *kafkaReader) field() kafkaField {
	n := r.varint()
	if n < -1 || n > int64(len(r.b)-r.at) {
		r.at, r.bad = len(r.b), true
		n = 0
	}
	f := kafkaField{r.at, int(n)}
	r.at += max(f.n, 0)
	return f
}

// record checks the next record, which has the number n, and says in x where its fields lie.
func (r *kafkaReader) record(n int, x *kafkaRecord) error {
	const cutOff = "record %d: a length or the count of records does not fit the bytes"
	start := r.at
	whole := r.field()
	if whole.n <= 0 {
		return corrupt(start, cutOff, n)
	}
	r.at = whole.at + 1 // records have no attributes yet
	x.timeDelta, x.offsetDelta = r.varint(), r.varint()
	x.key, x.value = r.field(), r.field()
	headers := r.varint()
	switch {
	case headers < 0 || headers > int64(whole.n):
		return corrupt(start, cutOff, n)
	case headers > kafkaHeadersMax:
		return &LimitError{What: "headers of record " + strconv.Itoa(n), Limit: kafkaHeadersMax, Value: uint64(headers)}
	}
	x.headers, x.headersAt = int(headers), r.at
	for i := range x.headers {
		if r.field().null() {
			return corrupt(start, "record %d: header %d has no key", n, i)
		}
		r.field()
	}
	if r.bad || r.at != whole.at+whole.n {
		return corrupt(start, cutOff, n)
	}
	return nil
}

// kafkaWalk is what Entries needs to turn Kafka records into entries.
type kafkaWalk struct {
	count    int  // 0: the batch has no Kafka records
	timed    bool // the records have the producer's timestamps
	baseTime int64

	timeTexts []byte // of the last few records; it has space for further ones
}

// timeText returns a timestamp in bytes that no other entry has, because a reader may change them. records is how many
// may still need one.
func (k *kafkaWalk) timeText(millis int64, records int) []byte {
	const textMax, textsPerAllocation = 20, 64
	if cap(k.timeTexts)-len(k.timeTexts) < textMax {
		k.timeTexts = make([]byte, 0, textMax*min(records, textsPerAllocation))
	}
	start := len(k.timeTexts)
	k.timeTexts = strconv.AppendInt(k.timeTexts, millis, 10)
	return slices.Clip(k.timeTexts[start:])
}

func (b Batch) kafkaEntries() (Entries, error) {
	body := b.b[b.headerLen():]
	codec, count, err := checkKafkaHeader(body)
	if err != nil {
		return Entries{}, err
	}
	raw := body[kafkaHeaderLen:]
	if codec != kafkaNone {
		d := kafkaDecoders.Get().(*kafkaDecoder)
		defer kafkaDecoders.Put(d)
		if raw, err = d.read(codec, raw, b.RawLen()); err != nil {
			return Entries{}, err
		}
	}
	if count != b.Count() || len(raw) != b.RawLen() || codec != b.KafkaCodec() {
		return Entries{}, corrupt(0, "batch entries: %d Kafka records of %d bytes with compression %d, the header says %d of %d with %d",
			count, len(raw), codec, b.Count(), b.RawLen(), b.KafkaCodec())
	}
	walk := kafkaWalk{count: count, timed: b.b[offBatchOptional]&kafkaAppendTime == 0, baseTime: int64(be.Uint64(body[offKafkaBaseTime:]))}
	return Entries{raw: raw, total: len(raw), left: count, kafka: walk, to: b.To(), time: b.Time()}, nil
}

// takeRecord consumes the next Kafka record. It says in r where the fields lie in what e.raw was before.
func (e *Entries) takeRecord(r *kafkaRecord) bool {
	if e.ended() {
		return false
	}
	in := kafkaReader{b: e.raw}
	number := e.kafka.count - e.left
	if err := in.record(number, r); err != nil {
		e.fail("Kafka record %d is malformed", number)
		return false
	}
	e.raw = e.raw[in.at:]
	e.left--
	return true
}

// nextRecord is Next for Kafka records.
func (e *Entries) nextRecord(buf []Header) (Entry, bool) {
	raw, k := e.raw, &e.kafka
	var r kafkaRecord
	if !e.takeRecord(&r) {
		return Entry{}, false
	}

	var headers []Header
	var nulls []byte
	switch {
	case !r.key.null():
		headers = append(headerRoom(buf, r.headers+2), Header{kafkaKeyHeader, r.key.in(raw)})
	case k.timed || r.headers > 0:
		headers = headerRoom(buf, r.headers+1)
	}
	if k.timed {
		headers = append(headers, Header{kafkaTimeHeader, k.timeText(k.baseTime+r.timeDelta, e.left+1)})
	}
	if r.value.null() {
		nulls = append(nulls, ",value"...)
	}
	in := kafkaReader{b: raw, at: r.headersAt}
	for i := range r.headers {
		key, value := string(in.field().in(raw)), in.field()
		if strings.HasPrefix(key, kafkaPrefix) {
			key = kafkaPrefix + key
		}
		headers = append(headers, Header{key, value.in(raw)})
		if value.null() {
			nulls = strconv.AppendInt(append(nulls, ','), int64(i), 10)
		}
	}
	if nulls != nil {
		headers = append(headers, Header{kafkaNullHeader, nulls[1:]})
	}
	return Entry{Headers: headers, Data: r.value.in(raw)}, true
}
