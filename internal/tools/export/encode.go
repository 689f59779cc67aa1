package export

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/klauspost/compress/s2"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress/snappy"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
)

const (
	// fileBytesMax leaves room for the footer, the page index and the headers of the last pages.
	// A larger row gets a file of its own.
	fileBytesMax = blobstore.ObjectBytesMax - 1<<20
	// rawBytesMax bounds a file before compression. It is one row group, which some readers
	// decode at once.
	rawBytesMax = 128 << 20
	// typedBytesMax bounds the typed values of one row, so that it fits a file together with the
	// largest entry that a Writer can append.
	typedBytesMax = 6 << 20
	// valueOverhead is at least what a value takes beside its bytes: its levels, and its length
	// or its fixed size.
	valueOverhead = 10
	// batchBytes is how much of consecutive rows the library gets at a time. Row by row, its calls would take most of
	// the time of small entries.
	batchBytes = 16 << 10
)

// fastSnappy uses a faster encoder than the library's codec. Compression limits an export's speed.
type fastSnappy struct{ snappy.Codec }

func (*fastSnappy) Encode(dst, src []byte) ([]byte, error) {
	return s2.EncodeSnappy(dst[:cap(dst)], src), nil
}

// orderedGroup keeps columns in our order. A parquet.Group sorts them by name.
type orderedGroup struct {
	parquet.Group
	fields []parquet.Field
}

func (g *orderedGroup) Fields() []parquet.Field { return g.fields }

func (g *orderedGroup) add(name string, node parquet.Node) {
	g.Group[name] = node
	g.fields = append(g.fields, parquet.Group{name: node}.Fields()[0])
}

func schemaOf(l *layout, columns []Column) *parquet.Schema {
	root := &orderedGroup{Group: parquet.Group{}}
	l.addColumns(root)
	nodes := map[Type]parquet.Node{
		String: parquet.String(), Int: parquet.Int(64), Float: parquet.Leaf(parquet.DoubleType),
		Bool: parquet.Leaf(parquet.BooleanType), Time: timeNode, JSON: parquet.JSON(),
	}
	for _, c := range columns {
		root.add(c.Name, parquet.Optional(nodes[c.Type]))
	}
	return parquet.NewSchema("entry", root)
}

// encoder builds one Parquet file at a time, in memory.
type encoder struct {
	layout    *layout
	partition int // of the next rows
	columns   []Column
	fields    *fields
	options   []parquet.WriterOption

	// The row that prepare made.
	row        [][]parquet.Value // by leaf column
	rowLSN     wpd.LSN
	rowBytes   int64 // at least what it adds to a file
	rowNotJSON bool
	rowMisfits []int // indexes of columns
	rowInexact []int // likewise

	// The open file.
	out    bytes.Buffer
	writer *parquet.GenericWriter[any] // nil: none is open
	size   int64                       // an upper bound
	raw    int64                       // its size before compression
	counts Counts                      // without Values
	tally  *tally

	// The last rows of the open file, which writer does not have yet. They share memory with their entries.
	batch      [][]parquet.Value // by leaf column
	batchBytes int64
	batchNext  wpd.LSN

	previous bytes.Buffer // holds the last file, which may be uploading
}

func newEncoder(l *layout, columns []Column) *encoder {
	schema := schemaOf(l, columns)
	// Plain encoding and pages of version 1 are what every reader knows.
	options := []parquet.WriterOption{
		schema, parquet.Compression(&fastSnappy{}), parquet.DataPageVersion(1), parquet.DataPageStatistics(false),
		parquet.DefaultEncodingFor(parquet.ByteArray, &parquet.Plain),
	}
	for _, path := range schema.Columns() {
		// The library does not shorten a minimum or a maximum, which could take megabytes.
		if leaf, _ := schema.Lookup(path...); leaf.Node.Type().Kind() == parquet.ByteArray {
			options = append(options, parquet.SkipPageBounds(path...))
		}
	}
	leaves := l.leaves + len(columns)
	return &encoder{
		layout: l, columns: columns, fields: newFields(columns), options: options,
		row: make([][]parquet.Value, leaves), batch: make([][]parquet.Value, leaves),
	}
}

// prepare turns an entry into the next row.
func (e *encoder) prepare(entry wpd.Entry) {
	for i := range e.row {
		e.row[i] = e.row[i][:0]
	}
	e.rowBytes, e.rowMisfits, e.rowInexact = 0, e.rowMisfits[:0], e.rowInexact[:0]
	e.rowLSN = entry.LSN
	hasData := e.layout.putRow(e, entry)
	e.rowNotJSON = len(e.columns) > 0 && !e.fields.extract(entry.Data) && hasData
	room := typedBytesMax
	for i, field := range e.fields.values {
		if !isNull(field) {
			if v, how := convert(field, e.columns[i].Type); how != misfit && variableBytes(v) <= room {
				if how == inexact {
					e.rowInexact = append(e.rowInexact, i)
				}
				room -= variableBytes(v)
				e.put(e.layout.leaves+i, v, 0, 1)
				continue
			}
			e.rowMisfits = append(e.rowMisfits, i)
		}
		e.put(e.layout.leaves+i, parquet.Value{}, 0, 0)
	}
}

func (e *encoder) put(column int, v parquet.Value, repetition, definition int) {
	if repetition != 0 || definition != 0 { // the call is slow, and a column's writer needs no index
		v = v.Level(repetition, definition, column)
	}
	e.row[column] = append(e.row[column], v)
	e.rowBytes += valueOverhead + int64(variableBytes(v))
}

func variableBytes(v parquet.Value) int {
	if v.Kind() != parquet.ByteArray {
		return 0
	}
	return len(v.ByteArray())
}

// fits reports whether the open file stays within limit bytes with the prepared row.
func (e *encoder) fits(limit int64) bool {
	if e.size+e.rowBytes > limit {
		e.size = e.writer.Size() + e.batchBytes // compression has made room meanwhile
	}
	return e.size+e.rowBytes <= limit && e.raw+e.rowBytes <= rawBytesMax
}

func (e *encoder) open() bool { return e.writer != nil }

// write adds the prepared row to the open file, or to a new one.
func (e *encoder) write() error {
	if !e.open() {
		e.out.Reset()
		e.writer, e.size, e.raw, e.counts = parquet.NewGenericWriter[any](&e.out, e.options...), 0, 0, Counts{}
		e.tally = newTally(1)
	}
	if err := e.addToBatch(); err != nil {
		return err
	}
	e.size += e.rowBytes
	e.raw += e.rowBytes
	e.counts.Entries++
	e.counts.EntryBytes += int64(variableBytes(e.row[e.layout.data][0]))
	if e.rowNotJSON {
		e.tally.counts[notJSONItem]++
	}
	for _, i := range e.rowMisfits {
		e.tally.counts[misfitItem(i)]++
	}
	for _, i := range e.rowInexact {
		e.tally.counts[inexactItem(i)]++
	}
	for i, field := range e.fields.values {
		if len(field) > 0 && e.tally.present.Bit(i) == 0 {
			e.tally.present.SetBit(&e.tally.present, i, 1)
		}
	}
	return nil
}

// addToBatch adds the prepared row. A batch ends at a gap, because entries far apart would each pin the memory of a read.
func (e *encoder) addToBatch() error {
	for i, values := range e.row {
		e.batch[i] = append(e.batch[i], values...)
	}
	e.batchBytes += e.rowBytes
	consecutive := e.rowLSN == e.batchNext
	e.batchNext = e.rowLSN + 1
	if consecutive && e.batchBytes < batchBytes {
		return nil
	}
	return e.writeBatch()
}

func (e *encoder) writeBatch() error {
	defer e.dropBatch()
	for i, column := range e.writer.ColumnWriters() {
		if _, err := column.WriteRowValues(e.batch[i]); err != nil {
			return err
		}
	}
	return nil
}

func (e *encoder) dropBatch() {
	for i := range e.batch {
		clear(e.batch[i])
		e.batch[i] = e.batch[i][:0]
	}
	e.batchBytes = 0
}

// discard drops the open file, if there is one.
func (e *encoder) discard() {
	e.dropBatch()
	e.writer = nil
}

// finish closes the open file. Its bytes are valid until the next finish.
func (e *encoder) finish() ([]byte, Counts, error) {
	defer e.discard()
	if err := e.writeBatch(); err != nil {
		return nil, Counts{}, err
	}
	if err := e.writer.Close(); err != nil {
		return nil, Counts{}, err
	}
	file, err := dropPageIndex(e.out.Bytes())
	e.out, e.previous = e.previous, e.out
	e.counts.Files, e.counts.FileBytes = 1, int64(len(file))
	return file, e.counts, err
}

// dropPageIndex removes the optional page index from the footer. For a column without bounds, the
// library writes "" as the minimum and maximum of each page, and a reader that trusts the index
// would skip rows that match its filter. The library cannot read an index of only some columns.
func dropPageIndex(file []byte) ([]byte, error) {
	const magic, trailerBytes = "PAR1", 8 // the trailer is the footer's length and the magic
	end := len(file) - trailerBytes
	start := end - int(binary.LittleEndian.Uint32(file[end:]))
	var meta format.FileMetaData
	if err := thrift.Unmarshal(new(thrift.CompactProtocol), slices.Clone(file[start:end]), &meta); err != nil {
		return nil, err
	}
	for _, group := range meta.RowGroups {
		for i := range group.Columns {
			c := &group.Columns[i]
			c.ColumnIndexOffset, c.ColumnIndexLength, c.OffsetIndexOffset, c.OffsetIndexLength = 0, 0, 0, 0
		}
	}
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), &meta)
	if err != nil {
		return nil, err
	}
	file = binary.LittleEndian.AppendUint32(append(file[:start], footer...), uint32(len(footer)))
	return append(file, magic...), nil
}
