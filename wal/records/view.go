package records

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// Record is an entry as a Kafka consumer gets it. A nil key, value or header value is null, and an
// empty one is not nil.
type Record struct {
	Partition  int
	Offset     int64
	Timestamp  int64 // in milliseconds since 1970
	CreateTime bool  // Timestamp is the producer's, and not the time of the append
	Key, Value []byte
	Headers    []fragment.Header // the producer's own, in order; a name may be repeated
}

// View returns the record of an entry. It shares the entry's bytes, and does not change the entry.
func View(partition int, lsn fragment.LSN, appended time.Time, e fragment.Entry) Record {
	e.Headers = slices.Clone(e.Headers)
	r := recordOf(e, appended.UnixMilli())
	return Record{Partition: partition, Offset: int64(lsn) - 1, Timestamp: r.time, CreateTime: r.timed, Key: r.key, Value: r.value, Headers: r.headers}
}

// Tombstone reports whether the record deletes its key. A null value without a key does not.
func (r Record) Tombstone() bool { return r.Key != nil && r.Value == nil }

// Entry reverses View.
func (r Record) Entry() fragment.Entry {
	e := fragment.Entry{Data: r.Value}
	if r.Key != nil {
		e.Headers = append(e.Headers, fragment.KeyHeader(r.Key))
	}
	if r.CreateTime {
		e.Headers = append(e.Headers, fragment.Header{Key: timeHeader, Value: strconv.AppendInt(nil, r.Timestamp, 10)})
	}
	var nulls []string
	if r.Value == nil {
		nulls = append(nulls, nullValue)
	}
	for i, h := range r.Headers {
		if strings.HasPrefix(h.Key, reserved) {
			h.Key = reserved + h.Key
		}
		e.Headers = append(e.Headers, h)
		if h.Value == nil {
			nulls = append(nulls, strconv.Itoa(i))
		}
	}
	if nulls != nil {
		e.Headers = append(e.Headers, fragment.Header{Key: nullHeader, Value: []byte(strings.Join(nulls, ","))})
	}
	return e
}

// BatchLen is the size of an uncompressed record batch that has only this record.
func (r Record) BatchLen() int {
	return headerLen + bytesLen((&record{key: r.Key, value: r.Value, headers: r.Headers}).size(0, 0))
}
