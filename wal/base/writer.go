package base

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// blockBytes is the size, before compression, at which a block is full. A read that begins
// inside a block decodes all of it.
const blockBytes = 256 << 10

// Writer makes the pieces of a base. Not safe for concurrent use.
type Writer struct {
	log   fragment.LogID
	store func(piece []byte) error
	next  fragment.LSN // of the next piece

	builder   fragment.SparseBuilder
	meta      fragment.BatchMeta
	open      Block
	directory Directory
}

// NewWriter begins a base that covers the LSNs from from on. store appends an entry to the base's log.
func NewWriter(log fragment.LogID, from fragment.LSN, store func(piece []byte) error) *Writer {
	w := &Writer{log: log, store: store, next: 1, open: Block{From: from}}
	w.builder.Reset(from)
	return w
}

// Add adds an entry of the batch source. LSNs must ascend.
func (w *Writer) Add(source fragment.Batch, lsn fragment.LSN, t fragment.Micros, e fragment.Entry) error {
	if w.builder.Len()+len(e.Data) > blockBytes {
		if err := w.endBlock(); err != nil {
			return err
		}
	}
	if w.open.Entries == 0 {
		w.meta = fragment.BatchMeta{KafkaCodec: source.KafkaCodec()}
	} else if w.meta.KafkaCodec != source.KafkaCodec() {
		w.meta.KafkaCodec = 0 // which every consumer can read
	}
	w.meta.Codec = max(w.meta.Codec, codecFor(source))
	w.builder.Add(lsn, t, e)
	w.open.add(t, e)
	w.open.To = lsn + 1
	return nil
}

// codecFor keeps the producer's choice between size and speed.
func codecFor(source fragment.Batch) fragment.Codec {
	switch {
	case source.KafkaCodec() != 0:
		return fragment.CodecZstd
	case source.Codec() == fragment.CodecKafka: // as entries, the records repeat the names of two headers
		return fragment.CodecS2
	}
	return source.Codec()
}

// endBlock ends the block with its last entry. So a Kafka consumer gets a record from any offset.
func (w *Writer) endBlock() error {
	if w.open.Entries == 0 {
		return nil
	}
	b := w.builder.Finish(w.log, w.open.To, w.meta)
	w.open.Piece = w.next
	w.open.Bytes = uint32(b.Len())
	w.directory.Blocks = append(w.directory.Blocks, w.open)
	w.open = Block{From: w.open.To}
	return w.split(b.Bytes())
}

func (w *Writer) split(data []byte) error {
	for flags := byte(pieceFirst); len(data) > 0; flags = 0 {
		n := min(len(data), pieceBytes)
		if n == len(data) {
			flags |= pieceLast
		}
		if err := w.store(slices.Concat([]byte{flags}, data[:n])); err != nil {
			return err
		}
		data = data[n:]
		w.next++
	}
	return nil
}

// Finish writes the directory. The base ends with its last entry, and must have one. The caller fills
// in Key, Time, Tombstones and Dropped.
func (w *Writer) Finish(marks []Mark) (fragment.Base, error) {
	if err := w.endBlock(); err != nil {
		return fragment.Base{}, err
	}
	from := w.directory.Blocks[0].From
	b := fragment.Base{Log: w.log, Directory: w.next, From: from, Start: from, To: w.open.From}
	b.Entries, b.Bytes = w.directory.sums()
	b.Appended = w.directory.Blocks[len(w.directory.Blocks)-1].TimeMax
	w.directory.Marks = marks
	err := w.split(w.directory.encode())
	b.Tail = w.next
	return b, err
}
