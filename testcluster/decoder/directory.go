package decoder

import (
	"regexp"
	"slices"
)

type (
	// ChainOpening says who writes a chain, and how.
	ChainOpening struct {
		Boot
		Window, Type uint64
	}
	// JournalBucket is a bucket that keeps a journal of a chain.
	JournalBucket struct{ ID, URL string }
	// Boot is one start of a node.
	Boot struct {
		Node   string
		Number uint64
	}
	// Recovered says which sealer made a fragment from journals.
	Recovered struct {
		Boot
		Final uint64
	}
	// Slice is where the batches of one log are in a fragment or a pack, and they.
	Slice struct {
		Log, Attachment, First, Count uint64
		TimeMin, TimeMax              int64
		Offset, Length                uint64
		Sum                           uint32
		Points                        []Point
		Batches                       []Batch
		RecordTime                    Bound
		Steps                         []OriginStep
	}
	// Point is where a batch begins in a slice.
	Point struct{ LSN, Offset uint64 }
	// End is where a log stood: LSN follows its last entry.
	End struct{ Log, Attachment, LSN uint64 }
	// Attached begins the stay of a log on a chain.
	Attached struct {
		Log, Attachment             uint64
		Name                        string
		EntryMax, Generation, First uint64
		Trim                        uint64
		Fork                        *Fork // nil: the record has none
		Attributes                  string
		Topic                       Topic
		Key                         [16]byte // its id; zero: the log is not encrypted
		Cleaning                    Cleaning
		Import                      Import
		Term                        uint64 // 0: the upper half of Generation is the term
	}
)

// directory reads the sections.
func (o *Object) directory(b []byte) {
	c := &cursor{b}
	for last := byte(0); len(c.b) > 0; {
		tag := c.take(1)[0]
		must(tag&0x7f > last, "sections out of order")
		last = tag & 0x7f
		s := &cursor{c.bytes()}
		switch tag {
		case 0x81:
			o.Opening = &ChainOpening{Boot{s.text(), s.uvarint()}, s.uvarint(), s.uvarint()}
		case 0x82:
			o.Seal = &Boot{s.text(), s.uvarint()}
		case 0x83:
			o.Slices = list(s, s.slice)
		case 0x84:
			o.Ends = list(s, func() End { return End{s.uvarint(), s.uvarint(), s.uvarint()} })
		case 0x85:
			o.Attached = list(s, func() Attached {
				return Attached{Log: s.uvarint(), Attachment: s.uvarint(), Name: s.text(), EntryMax: s.uvarint(), Generation: s.uvarint(), First: s.uvarint(), Trim: s.uvarint()}
			})
		case 0x86:
			o.States = list(s, s.state)
		case 0x87:
			o.Index = s.index()
		case 0x88:
			must(o.Index == nil, "two indexes")
			o.Index = s.compactedIndex()
		case 0x89:
			o.Recovered = &Recovered{Boot{s.text(), s.uvarint()}, s.uvarint()}
			must(o.Kind == Fragment && o.Recovered.Final <= 1, "a section for recovered fragments")
		case 0x8a:
			o.forks(s)
		case 0x8b, 0x8d:
			o.streams(s, tag == 0x8d)
		case 0x8c:
			o.kafka(s)
		case 0x8e:
			o.keyIDs(s)
		case 0x0f:
			o.recordTimes(s)
		case 0x90:
			o.cleaning(s)
		case 0x91:
			o.transactions(s)
		case 0x12:
			o.Journals = s.uvarint()
			must(o.Opening != nil && o.Opening.Type == 1, "a section for openings of journal chains")
			must(o.Journals >= 1 && o.Journals <= 255, "%d journals", o.Journals)
		case 0x93:
			o.Root = s.root()
		case 0x94:
			o.deleted(s)
		case 0x95:
			o.imports(s)
		case 0x96:
			sparse(s, o.Attached, func(a *Attached) {
				a.Term = s.uvarint()
				must(a.Term>>32 > 0 && a.Generation>>32 == 1<<32-1, "the term %d with the generation %d", a.Term, a.Generation)
			})
			must(slices.ContainsFunc(o.Attached, func(a Attached) bool { return a.Term > 0 }), "no term")
		case 0x97:
			o.deepPipelines(s)
		case 0x98:
			o.journalBuckets(s)
		case 0x99:
			o.origins(s)
		case 0x3e:
			o.Level = s.uvarint()
			must(o.Opening != nil && o.Level > 0, "a feature level in an opening")
		default:
			must(tag < 0x80, "unknown section %#x", tag)
			continue
		}
		s.end()
	}
}

var journalBucketID = regexp.MustCompile(`^[0-9A-Za-z]{1,64}$`)

func (o *Object) journalBuckets(c *cursor) {
	o.JournalBuckets = list(c, func() JournalBucket { return JournalBucket{c.text(), c.text()} })
	n := uint64(len(o.JournalBuckets))
	must(n >= 1 && n <= 3 && n == o.Journals, "%d buckets for %d journals", n, o.Journals)
	seen := map[string]bool{}
	for _, b := range o.JournalBuckets {
		must(journalBucketID.MatchString(b.ID) && !seen[b.ID] && len(b.URL) <= 512, "the journal bucket %q", b.ID)
		seen[b.ID] = true
	}
}

func (c *cursor) slice() Slice {
	s := Slice{Log: c.uvarint(), Attachment: c.uvarint(), First: c.uvarint(), Count: c.uvarint(), TimeMin: c.zigzag()}
	s.TimeMax = s.TimeMin + c.zigzag()
	s.Offset, s.Length, s.Sum = c.uvarint(), c.uvarint(), c.u32()
	at := Point{LSN: s.First}
	s.Points = list(c, func() Point {
		at.LSN += c.uvarint()
		at.Offset += c.uvarint()
		return at
	})
	return s
}
