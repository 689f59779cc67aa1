package export

import (
	"fmt"

	"github.com/parquet-go/parquet-go"

	"github.com/wpd-io/wpd"
)

// layout is what differs between the export of a log and that of a topic's partition.
type layout struct {
	addColumns func(*orderedGroup)
	// putRow fills those columns, and reports whether the entry has data, which a tombstone has not.
	putRow   func(*encoder, wpd.Entry) bool
	reserved []string // the names of those columns and of the folders
	leaves   int      // how many leaf columns they have; the typed ones follow

	position, time, data int     // leaf columns
	shift                wpd.LSN // an entry's LSN minus its position

	kind, unit, dataName, command, afterRecovery string // for messages
}

func (l *layout) name(lsn wpd.LSN) string { return fmt.Sprintf("%s %d", l.unit, lsn-l.shift) }

func (l *layout) nameRange(r Range) string {
	return fmt.Sprintf("%ss %v", l.unit, Range{r.From - l.shift, r.To - l.shift})
}

var blobNode, timeNode = parquet.Leaf(parquet.ByteArrayType), parquet.Timestamp(parquet.Microsecond)

// The leaf columns of a log's file.
const (
	lsnColumn = iota
	timeColumn
	keyColumn
	valueColumn
	dataColumn
	logLeaves
)

var logLayout = &layout{
	addColumns: addEntryColumns, putRow: putEntry, reserved: []string{"lsn", "time", "headers", "data", "day"},
	leaves: logLeaves, position: lsnColumn, time: timeColumn, data: dataColumn,
	kind: "log", unit: "LSN", dataName: "data", command: "wpd export", afterRecovery: "the log's tail in the report of the recovery",
}

func addEntryColumns(root *orderedGroup) {
	root.add("lsn", parquet.Int(64)) // signed, because Spark and Trino have no unsigned type
	root.add("time", timeNode)
	// Not a map of strings: keys may repeat, and keys and values may be any bytes.
	root.add("headers", parquet.List(parquet.Group{"key": blobNode, "value": blobNode}))
	root.add("data", blobNode)
}

func putEntry(e *encoder, entry wpd.Entry) bool {
	e.put(lsnColumn, parquet.Int64Value(int64(entry.LSN)), 0, 0)
	e.put(timeColumn, parquet.Int64Value(entry.Time.UnixMicro()), 0, 0)
	if len(entry.Headers) == 0 {
		e.put(keyColumn, parquet.Value{}, 0, 0)
		e.put(valueColumn, parquet.Value{}, 0, 0)
	}
	for i, h := range entry.Headers {
		e.put(keyColumn, parquet.ByteArrayValue([]byte(h.Key)), min(i, 1), 1)
		e.put(valueColumn, parquet.ByteArrayValue(h.Value), min(i, 1), 1)
	}
	e.put(dataColumn, parquet.ByteArrayValue(entry.Data), 0, 0)
	return true
}
