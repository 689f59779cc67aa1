package fragment

import "sort"

// Part returns the least of a row's slice that has the LSNs [from, to), and that begins and ends at a point or at an end of
// the slice. The range must overlap the slice. The result's times are still those of the slice, so they are only bounds.
func (r Row) Part(points []Point, from, to LSN) Row {
	first := Point{LSN: r.First}
	if i := sort.Search(len(points), func(i int) bool { return points[i].LSN > from }); i > 0 {
		first = points[i-1]
	}
	end := Point{LSN: r.End(), Offset: r.Length}
	if i := sort.Search(len(points), func(i int) bool { return points[i].LSN >= to }); i < len(points) {
		end = points[i]
	}
	r.First = first.LSN
	r.Count = uint64(end.LSN - first.LSN)
	r.Offset += first.Offset
	r.Length = end.Offset - first.Offset
	return r
}

// ReadPart is ReadRow for a result of Row.Part.
func ReadPart(log LogID, a Attachment, e Epoch, part Row, b []byte) ([]Batch, error) {
	batches, err := (*Arrival)(nil).readRange(log, a, e, part, b)
	if err != nil {
		return nil, err
	}
	if batches[0].FirstTime() < part.TimeMin || batches[len(batches)-1].Time() > part.TimeMax {
		return nil, errOtherTimes(log, part)
	}
	return batches, nil
}
