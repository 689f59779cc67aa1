package fragment

import "slices"

// DecodeDirectory decodes the directory of an object: head is its first
// HeadLen bytes, tail all from the directory on, to the end (see
// Head.Directory). Errors: *CorruptError, *VersionError.
func DecodeDirectory(h Head, head, tail []byte) (*Directory, error) {
	if len(tail) != h.dirLen+footLen || len(head) < headLen {
		return nil, corrupt(h.dirOffset, "directory and footer: %d bytes, want %d", len(tail), h.dirLen+footLen)
	}
	dir, foot := tail[:h.dirLen], tail[h.dirLen:]
	if err := h.checkFooter(head, dir, foot); err != nil {
		return nil, err
	}
	d, err := decodeDirectory(dir, h.dirOffset)
	if err != nil {
		return nil, err
	}
	return d, d.check(h)
}

// Decode decodes a whole object and checks every checksum in it, down to the
// batches. Errors: *CorruptError, *VersionError.
func Decode(b []byte) (Frozen, error) { return (*Arrival)(nil).Decode(b) }

// Decode is the function Decode, for bytes that were seen as they came.
func (a *Arrival) Decode(b []byte) (Frozen, error) {
	h, err := DecodeHead(b)
	if err != nil {
		return Frozen{}, err
	}
	if len(b) != h.Len() {
		return Frozen{}, corrupt(min(len(b), h.Len()), "object has %d bytes, want %d", len(b), h.Len())
	}
	d, err := DecodeDirectory(h, b[:headLen], b[h.dirOffset:])
	if err != nil {
		return Frozen{}, err
	}
	f := Frozen{Object: Object{Head: h, Directory: d, Parts: [][]byte{b}, Size: len(b)}, Batches: make([][]Batch, len(d.Slices))}
	a = a.of(b)
	for i, s := range d.Slices {
		if f.Batches[i], err = s.read(h.Epoch, b[s.Offset:s.Offset+s.Length], a); err != nil {
			return Frozen{}, err
		}
	}
	return f, nil
}

// check holds a directory against its header: the parts fit the kind, and the
// slices fill the body without a hole.
func (d *Directory) check(h Head) error {
	end := uint64(headLen)
	for i, s := range d.Slices {
		if i > 0 && s.Log == d.Slices[i-1].Log && h.Kind != KindPack {
			return corrupt(h.dirOffset, "directory: slices are out of order")
		}
		if uint64(s.Offset) != end || s.Length < batchHeaderLen || s.First == 0 || s.End() <= s.First {
			return corrupt(h.dirOffset, "directory: slice of log %d, %d entries from LSN %d, %d bytes at %d, does not follow byte %d",
				s.Log, s.Count, s.First, s.Length, s.Offset, end)
		}
		end += uint64(s.Length)
	}
	if end != uint64(h.dirOffset) {
		return corrupt(h.dirOffset, "directory: the slices end at byte %d, the directory starts at %d", end, h.dirOffset)
	}
	ok := true
	switch h.Kind {
	case KindFragment:
		ok = h.N > 0 && d.Opening == nil && d.Seal == nil
	case KindOpening:
		ok = h.N == 0 && d.Opening != nil && d.Slices == nil
	case KindSeal, KindGap:
		ok = h.N > 0 && d.Seal != nil && d.Slices == nil
	case KindIndex:
		ok = d.Index != nil && d.Slices == nil && h.N == d.Index.To
	case KindRoot:
		ok = d.Root != nil && d.Index == nil && d.Slices == nil
	case KindPack:
		ok = h.N > 0 && d.Slices != nil && d.Opening == nil && d.Seal == nil && d.Index == nil
	}
	strayRoot := h.Kind != KindRoot && d.Root != nil
	strayCompacted := h.Kind != KindIndex && d.Index != nil && d.Index.Compacted
	strayRecovered := h.Kind != KindFragment && d.Recovered != nil
	straySteps := h.Kind != KindPack && slices.ContainsFunc(d.Slices, hasSteps)
	if !ok || strayRoot || strayCompacted || strayRecovered || straySteps {
		return corrupt(h.dirOffset, "directory: its parts do not fit a %s", h.Kind)
	}
	return nil
}

// Read splits the bytes of a slice, as they lie at Offset, into its batches,
// and checks each: that it is whole, of this log, chain and attachment, and
// in its place. Errors: *CorruptError, *VersionError.
func (s Slice) Read(e Epoch, b []byte) ([]Batch, error) { return s.read(e, b, nil) }

// read is Read of a slice of an object that arrived.
func (s Slice) read(e Epoch, b []byte, a *Arrival) ([]Batch, error) {
	if len(b) != int(s.Length) || len(b) == 0 {
		return nil, corrupt(int(s.Offset), "slice of log %d: %d bytes, want %d", s.Log, len(b), s.Length)
	}
	batches, sum, err := readBatches(s.Log, s.Attachment, e, s.First, b, a, int(s.Offset))
	if err != nil {
		return nil, At(err, "", int64(s.Offset))
	}
	last := batches[len(batches)-1]
	if last.To() != s.End() || sum != s.Sum || batches[0].FirstTime() != s.TimeMin || last.Time() != s.TimeMax {
		return nil, corrupt(int(s.Offset), "slice of log %d: its batches do not fit the directory", s.Log)
	}
	entries := 0
	for _, b := range batches {
		entries += b.Count()
		if millis, ok := b.RecordTimeMax(); ok && millis > s.RecordTime.Millis() {
			return nil, corrupt(int(s.Offset), "slice of log %d: a record has the timestamp %d, the directory allows %v", s.Log, millis, s.RecordTime)
		}
	}
	if entries != int(s.Count) {
		return nil, corrupt(int(s.Offset), "slice of log %d: %d entries, want %d", s.Log, entries, s.Count)
	}
	return batches, s.checkPoints(batches)
}

// checkPoints checks that every point is the start of a batch.
func (s Slice) checkPoints(batches []Batch) error {
	points, offset := s.Points, uint32(0)
	for _, b := range batches {
		if len(points) > 0 && points[0] == (Point{LSN: b.From(), Offset: offset}) {
			points = points[1:]
		}
		offset += uint32(b.Len())
	}
	if len(points) > 0 {
		return corrupt(int(s.Offset+points[0].Offset), "slice of log %d: no batch starts at its point, LSN %d", s.Log, points[0].LSN)
	}
	return nil
}

// ReadRow is Read for what an index row says of a slice.
func ReadRow(log LogID, a Attachment, e Epoch, r Row, b []byte) ([]Batch, error) {
	return (*Arrival)(nil).ReadRow(log, a, e, r, b)
}

// ReadRow is the function ReadRow, for bytes that were seen as they came.
func (arrival *Arrival) ReadRow(log LogID, a Attachment, e Epoch, r Row, b []byte) ([]Batch, error) {
	batches, err := arrival.readRange(log, a, e, r, b)
	if err != nil {
		return nil, err
	}
	if !r.Fits(batches) {
		return nil, errOtherTimes(log, r)
	}
	return batches, nil
}

func errOtherTimes(log LogID, r Row) error {
	return corrupt(int(r.Offset), "slice of log %d: appended at other times than it was: it is another cluster's", log)
}

// readRange is ReadRow without the check of the times.
func (arrival *Arrival) readRange(log LogID, a Attachment, e Epoch, r Row, b []byte) ([]Batch, error) {
	if r.Lost {
		return nil, corrupt(int(r.Offset), "slice of log %d: object %d is lost", log, r.N)
	}
	if len(b) != int(r.Length) || len(b) == 0 {
		return nil, corrupt(int(r.Offset), "slice of log %d: %d bytes, want %d", log, len(b), r.Length)
	}
	batches, _, err := readBatches(log, a, e, r.First, b, arrival.of(b), 0)
	if err != nil {
		return nil, At(err, "", int64(r.Offset))
	}
	if last := batches[len(batches)-1]; last.To() != r.End() {
		return nil, corrupt(int(r.Offset), "slice of log %d: ends at LSN %d, want %d", log, last.To(), r.End())
	}
	return batches, nil
}

// readBatches reads the batches of a slice. Its bytes arrived at an offset.
func readBatches(log LogID, a Attachment, e Epoch, next LSN, b []byte, arrival *Arrival, offset int) ([]Batch, uint32, error) {
	var batches []Batch
	var sum uint32
	for all := len(b); len(b) > 0; {
		at := all - len(b)
		batch, rest, err := readBatch(b, log, arrival, offset+at)
		if err != nil {
			return nil, 0, At(err, "", int64(at))
		}
		if batch.From() != next || batch.Epoch() != e || batch.Attachment() != a {
			return nil, 0, corrupt(at, "batch: LSN %d of chain %d, attachment %d, want LSN %d of chain %d, attachment %d",
				batch.From(), batch.Epoch(), batch.Attachment(), next, e, a)
		}
		sum = checksumAdd(sum, batch.header())
		batches = append(batches, batch)
		next, b = batch.To(), rest
	}
	return batches, sum, nil
}
