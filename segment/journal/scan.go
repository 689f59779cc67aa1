package journal

import (
	"errors"
	"fmt"
	"io"

	"github.com/wpd-io/wpd/fragment"
)

// contents is what reading a file has found.
type contents struct {
	header
	damage  error    // nil: the file has every group that was ever synced and is still needed
	tail    uint64   // position after the last whole group
	last    uint64   // the last record
	records []Record // from header.first on
	marks   []mark
	// Chunk number k of the journal holds the positions from k × chunkSectors on. places says where
	// in the file it is.
	places map[uint64]int
	newest []uint64 // the highest position in each chunk of the file
}

// mark is a group at which reading can start.
type mark struct{ position, seq uint64 }

// addMark keeps one mark for each chunk, which is enough to free whole chunks.
func addMark(marks []mark, m mark) []mark {
	if n := len(marks); n > 0 && marks[n-1].position/chunkSectors == m.position/chunkSectors {
		return marks
	}
	return append(marks, m)
}

// scanner reads one file.
type scanner struct {
	contents
	r         io.ReaderAt
	chunk     []byte
	loaded    int    // which chunk of the file is in chunk
	lastGroup uint64 // the highest position at which a sector says that its group begins
	badStart  bool   // the first sector of some chunk is invalid
}

// scan reads a file of the given size. The error is that of a failed read, or errNewer; what is
// wrong with the bytes is in contents.damage.
func scan(r io.ReaderAt, size int64, epoch fragment.Epoch) (contents, error) {
	s := &scanner{r: r, chunk: aligned(chunkBytes), loaded: -1}
	if err := s.read(s.chunk[:blockBytes], 0); err != nil {
		return contents{}, err
	}
	if s.header, s.damage = decodeHeader(s.chunk, epoch); errors.Is(s.damage, errNewer) {
		return contents{}, s.damage
	} else if s.damage != nil {
		return s.contents, nil
	}
	s.tail, s.last = s.start, s.first-1
	present := int(min(int64(s.chunks), (size-blockBytes+chunkBytes-1)/chunkBytes))
	if err := s.survey(present); err != nil {
		return contents{}, err
	}
	for s.damage == nil {
		group, err := s.group()
		if err != nil {
			return contents{}, err
		}
		if group == nil {
			break
		}
		s.damage = s.take(group)
	}
	switch {
	case size < chunkOffset(s.chunks):
		s.damage = fmt.Errorf("it was cut from %d to %d bytes", chunkOffset(s.chunks), size)
	case s.damage == nil && s.lastGroup > s.tail:
		// A group is written only after the one before it was synced.
		s.damage = fmt.Errorf("the records after record %d are missing, although later ones are there", s.last)
	}
	return s.contents, nil
}

// read fills b. What lies beyond the end of the file reads as zeros, which are no valid sector.
func (s *scanner) read(b []byte, offset int64) error {
	n, err := s.r.ReadAt(b, offset)
	if errors.Is(err, io.EOF) {
		clear(b[n:])
		return nil
	}
	return err
}

func (s *scanner) load(place int) error {
	if s.loaded == place {
		return nil
	}
	s.loaded = place
	return s.read(s.chunk, chunkOffset(place))
}

// survey finds out which chunk of the journal each chunk of the file holds.
func (s *scanner) survey(chunks int) error {
	s.places = make(map[uint64]int)
	for place := range chunks {
		if err := s.load(place); err != nil {
			return err
		}
		var newest uint64
		for i := range uint64(chunkSectors) {
			if position, group, ok := parseSector(s.chunk, i); ok {
				newest, s.lastGroup = max(newest, position), max(s.lastGroup, group)
			} else if i == 0 {
				s.badStart = true
			}
		}
		s.newest = append(s.newest, newest)
		if k := newest / chunkSectors; k >= s.start/chunkSectors {
			if other, ok := s.places[k]; ok {
				s.damage = fmt.Errorf("the chunks at bytes %d and %d have the same number", chunkOffset(other), chunkOffset(place))
			}
			s.places[k] = place
		}
	}
	return nil
}

// payload returns that of a sector of the group at tail. It returns nil if the sector was
// never written, or is damaged.
func (s *scanner) payload(position uint64) ([]byte, error) {
	place, ok := s.places[position/chunkSectors]
	slot := position % chunkSectors
	if !ok {
		if slot != 0 || s.badStart {
			s.damage = fmt.Errorf("the chunk with the records after record %d is missing or corrupt", s.last)
		}
		return nil, nil
	}
	if err := s.load(place); err != nil {
		return nil, err
	}
	switch found, group, ok := parseSector(s.chunk, slot); {
	case !ok || found == position && group != s.tail:
		s.damage = fmt.Errorf("the sector at byte %d is corrupt", chunkOffset(place)+int64(slot)*sectorBytes)
	case found == position:
		return s.chunk[slot*sectorBytes:][sectorHead:sectorBytes], nil
	}
	return nil, nil
}

// group returns the encoded records of the group at tail, or nil if it is not whole.
func (s *scanner) group() ([]byte, error) {
	p, err := s.payload(s.tail)
	if p == nil {
		return nil, err
	}
	n := int64(le.Uint32(p))
	if n == 0 || n > int64(len(s.newest))*chunkBytes {
		s.damage = fmt.Errorf("the group after record %d has the impossible length %d", s.last, n)
		return nil, nil
	}
	group := append(make([]byte, 0, n+payloadBytes), p[groupHead:]...)
	for position := s.tail + 1; int64(len(group)) < n; position++ {
		if p, err = s.payload(position); p == nil {
			return nil, err
		}
		group = append(group, p...)
	}
	return group[:n], nil
}

// take adds the records of the group at tail.
func (s *scanner) take(group []byte) error {
	records, rest, err := ParseRecords(nil, group)
	if err != nil {
		return err
	}
	if len(rest) > 0 {
		return fmt.Errorf("a group after record %d ends within a record", s.last)
	}
	for _, r := range records {
		switch {
		case r.Seq == s.last+1:
			s.last, s.records = r.Seq, append(s.records, r)
		case r.Seq >= s.first || len(s.records) > 0:
			return fmt.Errorf("record %d follows record %d", r.Seq, s.last)
		}
	}
	s.marks = addMark(s.marks, mark{s.tail, records[0].Seq})
	s.tail += uint64(groupSectors(len(group)))
	return nil
}

// held is the answer to a fence.
func (c *contents) held() Held {
	h := Held{Intact: c.damage == nil, Uploaded: c.uploaded, Last: c.last, Records: c.records}
	if c.damage != nil {
		h.Damage = c.damage.Error()
	}
	return h
}
