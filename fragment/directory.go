package fragment

import (
	"cmp"
	"slices"
)

// Directory says what an object holds. Which parts are there follows from the
// object's kind; parts that are not are nil.
type Directory struct {
	Opening   *Opening   // of an opening
	Seal      *Seal      // of a seal or a gap
	Slices    []Slice    // by log, then LSN; only in a pack may a log stand more than once
	PrevEnds  []End      // the ends of the slices of the object before this one
	Attached  []Attached // logs whose first slice under an attachment is here, by log
	States    []LogState // of the logs that this fragment touched, by log
	Index     *Index     // the sum of every 64th fragment; all that an index object is about
	Recovered *Recovered // of a fragment that a sealer made from journals
	// Journals is how many nodes or buckets keep a journal of the chain. Only the opening of a journal chain
	// has it, from feature level 6 on; otherwise it is 0.
	Journals int
	// JournalBuckets names them if they are buckets.
	JournalBuckets []JournalBucket
	// Level is the cluster's feature level when the chain was opened. Only an opening has it, from
	// level 7 on; otherwise it is 0.
	Level uint64
	// Root is all that an index root holds: the list of its blocks, as docs/internals/format.md describes it.
	Root []byte
}

// Opening is what object 0 says of its chain.
type Opening struct {
	Node   string // identity of the member that writes the chain
	Boot   uint64
	Window uint32 // W: how many fragments may be in flight
	Type   uint32 // how the chain is made durable; 0: one bucket
}

// OpeningJournal is the Opening.Type of a chain whose entries are acknowledged from journals.
// Until it is sealed, the bucket may lack some of them.
const OpeningJournal = 1

// Recovered marks a fragment that a sealer made from the records in journals. It has the
// sealer's nonce, and tells nothing of the fragment before it.
type Recovered struct {
	Node string // identity of the sealer
	Boot uint64
	// Final says that the writer may have had more for this fragment, none of it
	// acknowledged. Only the seal may follow.
	Final bool
}

// Seal says who ended the chain, or declared a fragment lost.
type Seal struct {
	Node string
	Boot uint64
}

// Slice is one log's batches inside one fragment.
type Slice struct {
	Log              LogID
	Attachment       Attachment
	First            LSN
	Count            uint32 // entries
	Absent           uint64 // LSNs that have no entry, in sparse batches
	TimeMin, TimeMax Micros
	Offset, Length   uint32 // bytes, in the object
	Sum              uint32 // checksum of the headers of its batches
	Points           []Point
	RecordTime       TimeBound // of the timestamps of its records
	Steps            Steps     // only in a pack
}

// Point says that the batch which starts Offset bytes into a slice starts at
// an LSN. A slice has points up to its first absent LSN. Readers do not depend on their distance: see pointEvery.
type Point struct {
	LSN    LSN
	Offset uint32
}

// End is the LSN after the slice.
func (s Slice) End() LSN { return s.First + LSN(s.Count) + LSN(s.Absent) }

// Row returns the row of the slice, which is in an object.
func (s Slice) Row(in ObjectID) Row {
	return Row{
		Job: in.Job, N: in.N, Offset: s.Offset, Length: s.Length,
		First: s.First, Count: uint64(s.End() - s.First), TimeMin: s.TimeMin, TimeMax: s.TimeMax, RecordTime: s.RecordTime,
	}
}

// End is where a log's slice in a fragment ended.
type End struct {
	Log        LogID
	Attachment Attachment
	LSN        LSN
}

// Attached says, with the first slice under an attachment, which log it is.
type Attached struct {
	Log           LogID
	Attachment    Attachment
	Name          string
	EntryBytesMax uint32 // its configuration
	Generation    Generation
	First         LSN       // of the extent
	Trim          LSN       // the first LSN left when the log was attached
	Fork          *Fork     // nil unless this is the first attachment of a fork
	Attributes    string    // of a log that was created over HTTP
	Topic         *Topic    // nil for a log without one; a pointer keeps the record small
	Key           KeyID     // zero unless the log is encrypted
	Cleaning      *Cleaning // nil unless the log has settings for compaction by key, or is a fork with a base
	Import        *Import   // nil unless the log was created as importing, or is a fork of such a log
	Term64        uint64    // 0 unless the log's term is too high for Generation
}

// Tags of the directory's sections. A reader skips an unknown section, unless
// its tag has the highest bit: then it must know it.
const (
	sectionOpening   = 0x81
	sectionSeal      = 0x82
	sectionSlices    = 0x83
	sectionPrevEnds  = 0x84
	sectionAttached  = 0x85
	sectionStates    = 0x86
	sectionIndex     = 0x87
	sectionCompacted = 0x88
	sectionRecovered = 0x89
	sectionForks     = 0x8a
	sectionStreams   = 0x8b
	sectionKafka     = 0x8c
	sectionFloors    = 0x8d // in place of sectionStreams
	sectionKeys      = 0x8e
	sectionTimes     = 0x0f
	sectionCleaning  = 0x90
	sectionTxns      = 0x91
	sectionJournals  = 0x12
	sectionRoot      = 0x93
	sectionDeleted   = 0x94
	sectionImports   = 0x95
	sectionTerms     = 0x96
	sectionDeep      = 0x97
	sectionBuckets   = 0x98
	sectionOrigins   = 0x99
	sectionLevel     = 0x3e
)

func (d *Directory) encode() []byte {
	var out []byte
	section := func(tag byte, there bool, body func(dst []byte) []byte) {
		if there {
			out = appendBytes(append(out, tag), body(nil))
		}
	}
	section(sectionOpening, d.Opening != nil, d.appendOpening)
	section(sectionSeal, d.Seal != nil, d.appendSeal)
	section(sectionSlices, len(d.Slices) > 0, d.appendSlices)
	section(sectionPrevEnds, len(d.PrevEnds) > 0, d.appendPrevEnds)
	section(sectionAttached, len(d.Attached) > 0, d.appendAttached)
	section(sectionStates, len(d.States) > 0, func(b []byte) []byte { return appendStates(b, d.States) })
	section(sectionIndex, d.Index != nil && !d.Index.Compacted, func(b []byte) []byte { return appendIndex(b, d.Index) })
	section(sectionCompacted, d.Index != nil && d.Index.Compacted, func(b []byte) []byte { return appendCompacted(b, d.Index) })
	section(sectionRecovered, d.Recovered != nil, d.appendRecovered)
	section(sectionForks, d.forks() > 0, d.appendForks)
	floors := d.hasStreamFloors()
	section(sectionStreams, d.hasStreams() && !floors, d.appendStreams)
	section(sectionKafka, d.hasKafka(), d.appendKafka)
	section(sectionFloors, floors, d.appendStreams)
	section(sectionKeys, slices.ContainsFunc(d.Attached, hasKey), d.appendKeys)
	section(sectionTimes, d.HasRecordTimes(), d.appendRecordTimes)
	section(sectionCleaning, slices.ContainsFunc(d.Attached, hasCleaning), d.appendCleaning)
	section(sectionTxns, d.hasTxns(), d.appendTxns)
	section(sectionJournals, d.Journals > 0, func(b []byte) []byte { return appendUvarint(b, uint64(d.Journals)) })
	section(sectionRoot, d.Root != nil, func(b []byte) []byte { return append(b, d.Root...) })
	section(sectionDeleted, d.hasDeleted(), d.appendDeleted)
	section(sectionImports, d.hasImports(), d.appendImports)
	section(sectionTerms, slices.ContainsFunc(d.Attached, hasTerm64), d.appendTerms)
	section(sectionDeep, d.hasDeep(), d.appendDeep)
	section(sectionBuckets, len(d.JournalBuckets) > 0, d.appendJournalBuckets)
	section(sectionOrigins, d.hasOrigins(), d.appendOrigins)
	section(sectionLevel, d.Level > 0, func(b []byte) []byte { return appendUvarint(b, d.Level) })
	return out
}

// decodeDirectory decodes a directory whose checksum was checked; base is its
// offset in the object.
func decodeDirectory(b []byte, base int) (*Directory, error) {
	d := &Directory{}
	for last := byte(0); len(b) > 0; {
		tag := b[0]
		body, rest, ok := cutBytes(b[1:])
		if !ok {
			return nil, corrupt(base, "directory: a section is cut off")
		}
		if tag&0x7f <= last {
			return nil, corrupt(base, "directory: section %#02x is out of order", tag)
		}
		last = tag & 0x7f
		c := newCursor(body, base+len(b)-len(rest)-len(body))
		switch {
		case tag >= sectionOpening && tag <= sectionKeys, tag == sectionTimes, tag == sectionCleaning, tag == sectionTxns, tag == sectionJournals,
			tag == sectionRoot, tag == sectionDeleted, tag == sectionImports, tag == sectionTerms, tag == sectionDeep, tag == sectionBuckets,
			tag == sectionOrigins, tag == sectionLevel:
			d.decodeSection(tag, c)
			c.end()
		case tag&0x80 != 0:
			return nil, &VersionError{What: "directory section", Have: uint64(tag), Know: sectionOrigins, Offset: int64(base)}
		}
		if c.err != nil {
			return nil, c.err
		}
		base += len(b) - len(rest)
		b = rest
	}
	return d, nil
}

func (d *Directory) decodeSection(tag byte, c *cursor) {
	switch tag {
	case sectionOpening:
		d.Opening = &Opening{Node: c.string(textBytesMax), Boot: c.uvarint(), Window: uint32(c.bounded(1 << 20)), Type: uint32(c.bounded(1 << 20))}
	case sectionSeal:
		d.Seal = &Seal{Node: c.string(textBytesMax), Boot: c.uvarint()}
	case sectionSlices:
		d.decodeSlices(c)
	case sectionPrevEnds:
		n := c.items(endMin)
		d.PrevEnds = sliceFor[End](n)
		for range n {
			d.PrevEnds = append(d.PrevEnds, End{LogID(c.uvarint()), Attachment(c.uvarint()), LSN(c.uvarint())})
		}
	case sectionAttached:
		d.decodeAttached(c)
	case sectionStates:
		if d.States = c.states(); len(d.States) == 0 {
			c.fail("an empty section")
		}
	case sectionIndex:
		d.Index = c.index()
	case sectionCompacted:
		if d.Index != nil {
			c.fail("an index and a compacted index")
		}
		d.Index = c.compacted()
	case sectionForks:
		d.decodeForks(c)
	case sectionStreams, sectionFloors:
		d.decodeStreams(c, tag == sectionFloors)
	case sectionKafka:
		d.decodeKafka(c)
	case sectionKeys:
		d.decodeKeys(c)
	case sectionTimes:
		d.decodeRecordTimes(c)
	case sectionCleaning:
		d.decodeCleaning(c)
	case sectionTxns:
		d.decodeTxns(c)
	case sectionJournals:
		d.Journals = int(c.bounded(255))
		if d.Journals == 0 || d.Opening == nil || d.Opening.Type != OpeningJournal {
			c.fail("a number of journals that is zero, or outside the opening of a journal chain")
		}
	case sectionLevel:
		d.Level = c.uvarint()
		if d.Level == 0 || d.Opening == nil {
			c.fail("a feature level that is zero, or outside an opening")
		}
	case sectionRoot:
		if len(c.b) == 0 {
			c.fail("an empty section")
		}
		d.Root, c.b = c.b, nil
	case sectionDeleted:
		d.decodeDeleted(c)
	case sectionImports:
		d.decodeImports(c)
	case sectionTerms:
		d.decodeTerms(c)
	case sectionDeep:
		d.decodeDeep(c)
	case sectionBuckets:
		d.decodeJournalBuckets(c)
	case sectionOrigins:
		d.decodeOrigins(c)
	case sectionRecovered:
		d.Recovered = &Recovered{Node: c.string(textBytesMax), Boot: c.uvarint(), Final: c.bounded(1) == 1}
	}
}

func (d *Directory) appendOpening(dst []byte) []byte {
	dst = appendBytes(dst, d.Opening.Node)
	dst = appendUvarint(dst, d.Opening.Boot)
	dst = appendUvarint(dst, uint64(d.Opening.Window))
	return appendUvarint(dst, uint64(d.Opening.Type))
}

func (d *Directory) appendSeal(dst []byte) []byte {
	return appendUvarint(appendBytes(dst, d.Seal.Node), d.Seal.Boot)
}

func (d *Directory) appendRecovered(dst []byte) []byte {
	dst = appendUvarint(appendBytes(dst, d.Recovered.Node), d.Recovered.Boot)
	if d.Recovered.Final {
		return append(dst, 1)
	}
	return append(dst, 0)
}

func (d *Directory) appendSlices(dst []byte) []byte {
	dst = appendUvarint(dst, uint64(len(d.Slices)))
	for _, s := range d.Slices {
		dst = appendUvarint(dst, uint64(s.Log))
		dst = appendUvarint(dst, uint64(s.Attachment))
		dst = appendUvarint(dst, uint64(s.First))
		dst = appendUvarint(dst, uint64(s.Count))
		dst = appendMicros(dst, s.TimeMin)
		dst = appendMicros(dst, s.TimeMax-s.TimeMin)
		dst = appendUvarint(dst, uint64(s.Offset))
		dst = appendUvarint(dst, uint64(s.Length))
		dst = le.AppendUint32(dst, s.Sum)
		dst = appendUvarint(dst, uint64(len(s.Points)))
		prev := Point{LSN: s.First}
		for _, p := range s.Points {
			dst = appendUvarint(dst, uint64(p.LSN-prev.LSN))
			dst = appendUvarint(dst, uint64(p.Offset-prev.Offset))
			prev = p
		}
	}
	return dst
}

func (d *Directory) decodeSlices(c *cursor) {
	n := c.items(sliceMin)
	d.Slices = sliceFor[Slice](n)
	for range n {
		s := Slice{
			Log: LogID(c.uvarint()), Attachment: Attachment(c.uvarint()),
			First: LSN(c.uvarint()), Count: uint32(c.bounded(kafkaRecordsPerByte * ObjectBytesMax)),
			TimeMin: c.micros(),
		}
		s.TimeMax = s.TimeMin + c.micros()
		s.Offset, s.Length = uint32(c.bounded(ObjectBytesMax)), uint32(c.bounded(ObjectBytesMax))
		s.Sum = c.uint32()
		prev := Point{LSN: s.First}
		points := c.count(pointMin)
		s.Points = sliceFor[Point](points)
		for range points {
			p := Point{LSN: prev.LSN + LSN(c.uvarint()), Offset: prev.Offset + uint32(c.bounded(ObjectBytesMax))}
			if p.LSN <= prev.LSN || p.LSN >= s.End() || p.Offset <= prev.Offset || p.Offset >= s.Length {
				c.fail("points of the slice of log %d are out of order", s.Log)
				return
			}
			s.Points = append(s.Points, p)
			prev = p
		}
		if n := len(d.Slices); n > 0 && cmp.Or(cmp.Compare(s.Log, d.Slices[n-1].Log), cmp.Compare(s.First, d.Slices[n-1].End())) < 0 {
			c.fail("slices are out of order")
		}
		if c.err != nil {
			return
		}
		d.Slices = append(d.Slices, s)
	}
}

func (d *Directory) appendPrevEnds(dst []byte) []byte {
	dst = appendUvarint(dst, uint64(len(d.PrevEnds)))
	for _, e := range d.PrevEnds {
		dst = appendUvarint(dst, uint64(e.Log))
		dst = appendUvarint(dst, uint64(e.Attachment))
		dst = appendUvarint(dst, uint64(e.LSN))
	}
	return dst
}

func (d *Directory) appendAttached(dst []byte) []byte {
	dst = appendUvarint(dst, uint64(len(d.Attached)))
	for _, a := range d.Attached {
		dst = appendUvarint(dst, uint64(a.Log))
		dst = appendUvarint(dst, uint64(a.Attachment))
		dst = appendBytes(dst, a.Name)
		dst = appendUvarint(dst, uint64(a.EntryBytesMax))
		dst = appendUvarint(dst, uint64(a.Generation))
		dst = appendUvarint(dst, uint64(a.First))
		dst = appendUvarint(dst, uint64(a.Trim))
	}
	return dst
}

func (d *Directory) decodeAttached(c *cursor) {
	n := c.items(attachedLogsMin)
	d.Attached = sliceFor[Attached](n)
	for range n {
		d.Attached = append(d.Attached, Attached{
			Log: LogID(c.uvarint()), Attachment: Attachment(c.uvarint()), Name: c.string(nameBytesMax),
			EntryBytesMax: uint32(c.bounded(EntryBytesMax)), Generation: Generation(c.uvarint()),
			First: LSN(c.uvarint()), Trim: LSN(c.uvarint()),
		})
	}
}
