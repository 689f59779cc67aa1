package export

import (
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/topicio"
)

// The leaf columns of a topic's file.
const (
	recordPartition = iota
	recordOffset
	recordKey
	recordTimestamp
	recordHeaderKey
	recordHeaderValue
	recordValue
	recordTombstone
	recordMillis
	recordTime
	topicLeaves
)

var topicLayout = &layout{
	addColumns: addRecordColumns, putRow: putRecord,
	reserved: []string{"partition", "offset", "key", "timestamp", "headers", "value", "tombstone", "timestamp_ms", "time", "part", "day"},
	leaves:   topicLeaves, position: recordOffset, time: recordTime, data: recordValue, shift: 1,
	kind: "topic", unit: "offset", dataName: "value", command: "wpd topic export", afterRecovery: "the time of the recovery",
}

// A producer may send any number as a timestamp, such as nanoseconds. One that is no date would
// fail every query of the column.
var (
	millisMin = time.Date(1, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()
	millisEnd = time.Date(10_000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()
)

// noTimestamp is what Kafka has in a record without one.
const noTimestamp = -1

func addRecordColumns(root *orderedGroup) {
	root.add("partition", parquet.Int(32))
	root.add("offset", parquet.Int(64))
	root.add("key", parquet.Optional(blobNode))
	root.add("timestamp", parquet.Optional(parquet.Timestamp(parquet.Millisecond)))
	root.add("headers", parquet.List(parquet.Group{"key": blobNode, "value": parquet.Optional(blobNode)}))
	root.add("value", parquet.Optional(blobNode))
	root.add("tombstone", parquet.Leaf(parquet.BooleanType))
	root.add("timestamp_ms", parquet.Int(64))
	root.add("time", timeNode)
}

func putRecord(e *encoder, entry wpd.Entry) bool {
	r := topicio.RecordOf(e.partition, entry)
	e.put(recordPartition, parquet.Int32Value(int32(r.Partition)), 0, 0)
	e.put(recordOffset, parquet.Int64Value(r.Offset), 0, 0)
	e.putNullable(recordKey, r.Key, 0, 0)
	if millisMin <= r.Timestamp && r.Timestamp < millisEnd && r.Timestamp != noTimestamp {
		e.put(recordTimestamp, parquet.Int64Value(r.Timestamp), 0, 1)
	} else {
		e.put(recordTimestamp, parquet.Value{}, 0, 0)
	}
	if len(r.Headers) == 0 {
		e.put(recordHeaderKey, parquet.Value{}, 0, 0)
		e.put(recordHeaderValue, parquet.Value{}, 0, 0)
	}
	for i, h := range r.Headers {
		e.put(recordHeaderKey, parquet.ByteArrayValue([]byte(h.Key)), min(i, 1), 1)
		e.putNullable(recordHeaderValue, h.Value, min(i, 1), 1)
	}
	e.putNullable(recordValue, r.Value, 0, 0)
	e.put(recordTombstone, parquet.BooleanValue(r.Tombstone()), 0, 0)
	e.put(recordMillis, parquet.Int64Value(r.Timestamp), 0, 0)
	e.put(recordTime, parquet.Int64Value(entry.Time.UnixMicro()), 0, 0)
	return r.Value != nil
}

// putNullable takes nil for null. definition is the level of a null.
func (e *encoder) putNullable(column int, b []byte, repetition, definition int) {
	if b == nil {
		e.put(column, parquet.Value{}, repetition, definition)
	} else {
		e.put(column, parquet.ByteArrayValue(b), repetition, definition+1)
	}
}
