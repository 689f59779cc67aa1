package reading

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
)

const (
	// requestBytesMax bounds a request for several slices, so that a large group is fetched in parallel.
	requestBytesMax = 1 << 20
	// requestOverheadBytes is about what the headers of a request and of its response take.
	requestOverheadBytes = 1 << 10
	// extraRequestsMax bounds the requests that a group adds in order to leave out other logs' slices. That is a few round trips.
	extraRequestsMax = 1024
)

// rangeRequest is slices of one object, by offset.
type rangeRequest struct {
	epoch fragment.Epoch
	reads []*segment.SliceRead
}

// requestsFor returns the requests for the slices of some parts. A request for a pack fetches at most half as many bytes
// of other logs as it needs, unless the slices are so small or so many that the further requests would cost more.
func requestsFor(parts []*logPart) []rangeRequest {
	objects, bytes := slicesByObject(parts)
	few := splitRequests(objects, false)
	lean := splitRequests(objects, true)
	if extra := int64(len(lean) - len(few)); extra > min(bytes/requestOverheadBytes, extraRequestsMax) {
		return few
	}
	return lean
}

// slicesByObject returns one request for each object, in the order of their first use, and the size of all slices.
func slicesByObject(parts []*logPart) (objects []rangeRequest, bytes int64) {
	places := make(map[objectKey]int)
	for _, p := range parts {
		for i := range p.slices {
			x := &p.slices[i]
			key := objectKey{x.chain.view.Chain.Epoch, x.Row.Object()}
			place, known := places[key]
			if !known {
				place = len(objects)
				places[key] = place
				objects = append(objects, rangeRequest{epoch: key.epoch})
			}
			objects[place].reads = append(objects[place].reads, &x.SliceRead)
			bytes += int64(x.Row.Length)
		}
	}
	for _, o := range objects {
		slices.SortFunc(o.reads, func(a, b *segment.SliceRead) int { return cmp.Compare(a.Row.Offset, b.Row.Offset) })
	}
	return objects, bytes
}

func splitRequests(objects []rangeRequest, lean bool) (requests []rangeRequest) {
	for _, o := range objects {
		for reads := o.reads; len(reads) > 0; {
			n := joinable(reads, lean)
			requests = append(requests, rangeRequest{o.epoch, reads[:n]})
			reads = reads[n:]
		}
	}
	return requests
}

// joinable returns how many of the first slices one request should fetch.
func joinable(reads []*segment.SliceRead, lean bool) int {
	first := reads[0].Row
	inPack := !first.Job.IsZero()
	needed := int64(first.Length)
	for n := 1; n < len(reads); n++ {
		last, next := reads[n-1].Row, reads[n].Row
		needed += int64(next.Length)
		gap := int64(next.Offset) - int64(last.Offset+last.Length)
		span := int64(next.Offset + next.Length - first.Offset)
		wasteful := lean && inPack && span-needed > needed/2
		if gap > packGapBytesMin || span > requestBytesMax || wasteful {
			return n
		}
	}
	return len(reads)
}
