package fragment

import (
	"bytes"
	"fmt"
	"math"
	"slices"
)

// Logs that are appended to at given LSNs; docs/internals/format/batches.md, "Imports".

const (
	// ImportBytesMax bounds an imported batch. The largest batch of Kafka records fits.
	ImportBytesMax = KafkaBytesMax + batchHeaderLen

	// offBatchTimeSpan has, in an imported sparse batch, how much earlier its first entry is than its last.
	offBatchTimeSpan = offBatchLowestSeq

	// offKafkaProducer is where the producer, its epoch and the sequence begin in a record batch.
	offKafkaProducer = 43

	importSourceBytesMax = 512
	absentMin            = 2
	importMin            = 4

	// The flags of an import in a directory.
	importPromoted = 1 << 0
	importCleaned  = 1 << 1
)

// Import says that a log was created to be appended to at given LSNs. It is not changed once it is shared.
type Import struct {
	Source string // where the entries come from; empty for a fork of such a log
	First  LSN    // at which the log began
	// Promoted says that the import has ended, and the log takes ordinary appends.
	Promoted bool
	// Cleaned is the source's cleaned part. The log has it in ordinary slices, until it is cleaned itself.
	Cleaned CleanedPart
}

// CleanedPart is the beginning of a log that compaction by key has passed. Its fields are those of Base. It is zero
// if there is none.
type CleanedPart struct {
	To, Dropped    LSN
	Entries        uint64
	Appended, Time Micros
}

// Valid reports whether the part's LSNs are in order.
func (p CleanedPart) Valid() bool {
	return p == CleanedPart{} || p.Dropped < p.To && p.To <= math.MaxInt64
}

// Before returns what a log that ends at an LSN has of the part.
func (p CleanedPart) Before(end LSN) CleanedPart {
	if end < p.To {
		p.To = end
		p.Dropped = min(p.Dropped, max(end, 1)-1)
	}
	return p
}

// CleanedWith returns the whole cleaned part of a log that begins at start and has the base b. i and b may be nil.
func (i *Import) CleanedWith(b *Base, start LSN) (p CleanedPart) {
	if i != nil && start < i.Cleaned.To {
		p = i.Cleaned
	}
	if b == nil {
		return p
	}
	if b.To >= p.To {
		p.To = b.To
		p.Entries = b.Entries
		p.Appended = b.Appended
	}
	p.Dropped = max(p.Dropped, b.Dropped)
	p.Time = max(p.Time, b.Time)
	return p
}

// Active reports whether the log takes only imported batches. i may be nil.
func (i *Import) Active() bool { return i != nil && !i.Promoted }

// EncodedMax is the most bytes that i, which may be nil, takes in a directory.
func (i *Import) EncodedMax() int {
	if i == nil {
		return 0
	}
	most := 24 + len(i.Source)
	if i.Cleaned.To != 0 {
		most += 50
	}
	return most
}

// FirstTime is when the first entry of a batch in a slice was appended. Only in a sparse batch can it differ from Time.
func (b Batch) FirstTime() Micros {
	if b.Sparse() {
		return b.Time() - Micros(le.Uint64(b.b[offBatchTimeSpan:]))
	}
	return b.Time()
}

// Importer returns the generation of the importer that sends the batch. It is 0 unless the batch is a result of
// ForImport that no node has stamped yet.
func (b Batch) Importer() uint64 {
	if len(b.b) < batchHeaderLen || b.Producer() != 0 || b.Attachment() != 0 {
		return 0
	}
	return uint64(b.Epoch())
}

// ForImport returns a copy of a stamped batch for the importer of a log. The copy has the same LSNs, times and
// compressed entries, and no producer, generation or transaction.
// Errors: ErrEncrypted, *CorruptError, *LimitError.
func (b Batch) ForImport(log LogID, importer uint64) (Batch, error) {
	if b.Encrypted() {
		return Batch{}, ErrEncrypted
	}
	if b.Marker() {
		return Batch{}, corrupt(offBatchOptional, "batch: it is the marker of a transaction, which an import leaves out")
	}
	// The copy gets checksums of its own, which must not vouch for damaged memory.
	c := Batch{bytes.Clone(b.b)}
	if err := c.verifyPayload(); err != nil {
		return Batch{}, err
	}
	if b.overcompressed() {
		raw, err := b.Codec().decompress(nil, c.b[c.headerLen():], b.RawLen())
		if err != nil {
			return Batch{}, err
		}
		c.b = slices.Concat(c.header(), raw)
		c.b[offBatchCodec] = byte(CodecNone)
		le.PutUint32(c.b[offBatchLength:], uint32(len(c.b)))
	}
	if err := checkImportSize(c.b); err != nil {
		return Batch{}, err
	}
	c.b[offBatchOptional] &= optionalKafkaCodec | kafkaAppendTime
	clear(c.b[offBatchProducer:batchHeaderLen])
	switch {
	case b.Sparse():
		first, _, err := b.entryTimes()
		if err != nil {
			return Batch{}, err
		}
		le.PutUint64(c.b[offBatchSpan:], uint64(b.To()-b.From()))
		le.PutUint64(c.b[offBatchTimeSpan:], uint64(b.Time()-first))
	case b.Codec() == CodecKafka:
		le.PutUint64(c.b[offBatchRecordTime:], le.Uint64(b.b[offBatchRecordTime:]))
		if err := dropKafkaProducer(c.b[c.headerLen():]); err != nil {
			return Batch{}, err
		}
	}
	le.PutUint32(c.b[offBatchPayloadSum:], payloadSum(c.b, c.headerLen()))
	c.Stamp(Stamp{Log: log, Epoch: Epoch(importer), From: b.From(), Time: b.Time()})
	return c, nil
}

// overcompressed reports whether a sparse batch has so many entries for each byte that a slice could not count them.
func (b Batch) overcompressed() bool { return b.Sparse() && b.Count() > kafkaRecordsPerByte*b.Len() }

func checkImportSize(b []byte) error {
	if len(b) > ImportBytesMax {
		return &LimitError{What: "bytes of an imported batch", Limit: ImportBytesMax, Value: uint64(len(b))}
	}
	return nil
}

// noKafkaProducer is -1 for the producer, its epoch and the sequence.
var noKafkaProducer = bytes.Repeat([]byte{0xff}, offKafkaCount-offKafkaProducer)

func dropKafkaProducer(body []byte) error {
	if err := checkKafkaChecksum(body); err != nil {
		return err
	}
	copy(body[offKafkaProducer:], noKafkaProducer)
	be.PutUint32(body[offKafkaChecksum:], Checksum(body[offKafkaAttributes:]))
	return nil
}

func checkKafkaChecksum(body []byte) error {
	if have, want := be.Uint32(body[offKafkaChecksum:]), Checksum(body[offKafkaAttributes:]); have != want {
		return corrupt(offKafkaChecksum, "batch: its Kafka record batch has the checksum %08x, want %08x", have, want)
	}
	return nil
}

// entryTimes returns the times of the first and the last entry of a sparse batch, and checks that none decreases.
// Without entries, both are the batch's time.
func (b Batch) entryTimes() (first, last Micros, _ error) {
	entries, err := b.Entries()
	if err != nil {
		return 0, 0, err
	}
	first, last = b.Time(), b.Time()
	for n := 0; ; n++ {
		if _, _, _, ok := entries.take(); !ok {
			return first, last, entries.Err()
		}
		if n == 0 {
			first = entries.Time()
		} else if entries.Time() < last {
			return 0, 0, corrupt(0, "batch entries: the entry at LSN %d is earlier than the one before it", entries.LSN())
		}
		last = entries.Time()
	}
}

// OpenImport is Open for a result of ForImport. The batch is held to the highest limits that any log can have,
// because its source may have had them. It may be decompressed for that.
func (i *Intake) OpenImport(b []byte, log LogID) (Batch, error) {
	if err := checkImportSize(b); err != nil {
		return Batch{}, err
	}
	if !i.sums.saw(b) {
		i = &Intake{}
	}
	batch, rest, err := SplitBatch(b)
	switch {
	case err != nil:
		return Batch{}, believeBatch(err, b)
	case len(rest) != 0:
		return Batch{}, corrupt(batch.Len(), "batch: %d bytes follow it", len(rest))
	case batch.Encrypted():
		return Batch{}, corrupt(batchHeaderLen, "batch: it is marked as encrypted, which only a node does")
	}
	if err := batch.verify(log, i.sums.payloadSum(batch, 0)); err != nil {
		return Batch{}, err
	}
	inTransaction := b[offBatchOptional]&^(optionalKafkaCodec|kafkaAppendTime) != 0
	if batch.Importer() == 0 || batch.ProducerEpoch() != 0 || batch.Generation() != 0 || inTransaction {
		return Batch{}, corrupt(offBatchProducer, "batch: an imported one names its importer, and no producer, generation or transaction")
	}
	switch {
	case batch.Sparse():
		err = batch.checkImportedSparse()
	case batch.Codec() == CodecKafka:
		err = batch.checkImportedKafka()
	case batch.FirstSeq() != 0 || batch.LowestSeq() != 0:
		err = corrupt(offBatchFirstSeq, "batch: an imported one has no sequences")
	case batch.Len() > BatchBytesMax:
		err = &LimitError{What: "batch bytes", Limit: BatchBytesMax, Value: uint64(batch.Len())}
	default:
		err = i.checkEntries(batch, EntryBytesMax)
	}
	if err != nil {
		return Batch{}, err
	}
	return batch, nil
}

func (b Batch) checkImportedSparse() error {
	if b.overcompressed() {
		return &LimitError{What: fmt.Sprintf("entries in a batch of %d bytes", b.Len()), Limit: uint64(kafkaRecordsPerByte * b.Len()), Value: uint64(b.Count())}
	}
	first, last, err := b.entryTimes()
	if err == nil && (first != b.FirstTime() || last != b.Time()) {
		return corrupt(offBatchTime, "batch: its entries have the times %d to %d, its header says %d to %d", first, last, b.FirstTime(), b.Time())
	}
	return err
}

// checkImportedKafka admits only what KafkaBuilder.Finish leaves as it is. A refused batch may be changed.
func (b Batch) checkImportedKafka() error {
	if b.headerLen() != batchHeaderLen {
		return corrupt(offBatchHeaderLen, "batch: one with Kafka records has no extensions")
	}
	body := b.b[batchHeaderLen:]
	if err := checkKafkaChecksum(body); err != nil {
		return err
	}
	if !bytes.Equal(body[offKafkaProducer:offKafkaCount], noKafkaProducer) {
		return corrupt(batchHeaderLen+offKafkaProducer, "batch: its Kafka record batch names a producer")
	}
	header := [batchHeaderLen]byte(b.b)
	options := KafkaOptions{AppendTime: b.b[offBatchOptional]&kafkaAppendTime != 0, Large: b.RawLen() > EntryBytesMax}
	again, found, err := KafkaBuilder(b).Finish(options)
	if err != nil {
		return err
	}
	unchanged := again.PayloadChecksum() == le.Uint32(header[offBatchPayloadSum:])
	copy(b.b, header[:])
	if found.Unusual || !unchanged {
		return corrupt(batchHeaderLen, "batch: its Kafka record batch is not in the form that a node stores")
	}
	return nil
}

// The imports section adds to the slices and the attach records.

func hasAbsent(s Slice) bool    { return s.Absent != 0 }
func hasImport(a Attached) bool { return a.Import != nil }

func (d *Directory) hasImports() bool {
	return slices.ContainsFunc(d.Slices, hasAbsent) || slices.ContainsFunc(d.Attached, hasImport)
}

func (d *Directory) appendImports(dst []byte) []byte {
	dst = appendSparse(dst, d.Slices, hasAbsent, func(dst []byte, s Slice) []byte { return appendUvarint(dst, s.Absent) })
	return appendSparse(dst, d.Attached, hasImport, func(dst []byte, a Attached) []byte {
		var flags uint64
		if a.Import.Promoted {
			flags |= importPromoted
		}
		dst = appendUvarint(appendBytes(dst, a.Import.Source), uint64(a.Import.First))
		p := a.Import.Cleaned
		if p.To == 0 {
			return appendUvarint(dst, flags)
		}
		for _, n := range []uint64{flags | importCleaned, uint64(p.To), uint64(p.Dropped), p.Entries} {
			dst = appendUvarint(dst, n)
		}
		return appendMicros(appendMicros(dst, p.Appended), p.Time)
	})
}

func (d *Directory) decodeImports(c *cursor) {
	decodeSparse(c, d.Slices, absentMin, func(s *Slice) {
		s.Absent = c.bounded(math.MaxInt64)
		if s.Absent == 0 {
			c.fail("imports: the slice of log %d lacks no LSN", s.Log)
		}
	})
	for i := 1; i < len(d.Slices); i++ {
		if before, s := d.Slices[i-1], d.Slices[i]; before.Log == s.Log && s.First < before.End() {
			c.fail("slices are out of order")
		}
	}
	decodeSparse(c, d.Attached, importMin, func(a *Attached) {
		a.Import = &Import{Source: c.string(importSourceBytesMax), First: LSN(c.bounded(math.MaxInt64))}
		flags := c.bounded(importPromoted | importCleaned)
		a.Import.Promoted = flags&importPromoted != 0
		if flags&importCleaned != 0 {
			p := CleanedPart{To: LSN(c.uvarint()), Dropped: LSN(c.uvarint()), Entries: c.uvarint(), Appended: c.micros(), Time: c.micros()}
			if p.To == 0 || !p.Valid() {
				c.fail("imports: the cleaned part of log %d is out of range", a.Log)
			}
			a.Import.Cleaned = p
		}
		if a.Import.First == 0 {
			c.fail("imports: log %d begins at LSN 0", a.Log)
		}
	})
	if !d.hasImports() {
		c.fail("an empty section")
	}
}
