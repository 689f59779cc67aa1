package visibility

import (
	"encoding/json"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// The position of a prefix names no LSN, but the newest base that lies before it. So a base remembers where its
// predecessors ended: a reader that has passed one of them needs no tombstone below that end.

const (
	// With endsMax, a reader is told of missed deletions an eighth of the tombstone age too early, at most.
	endsMax = 16
	// attributesBytesMax is the limit of package fsm.
	attributesBytesMax = 1 << 10
)

// baseEnd has the id of a base's log, its To, and its Time in seconds.
type baseEnd [3]uint64

func (e baseEnd) log() fragment.LogID { return fragment.LogID(e[0]) }
func (e baseEnd) to() fragment.LSN    { return fragment.LSN(e[1]) }
func (e baseEnd) seconds() int64      { return int64(e[2]) }

// endsIn returns those of all earlier bases that the attributes of a base's log name, oldest first.
func endsIn(attributes string) []baseEnd {
	var a baseAttributes
	if json.Unmarshal([]byte(attributes), &a) != nil || a.Earlier == nil {
		return nil
	}
	b := a.Earlier
	return append(a.Ends, baseEnd{uint64(b.Log), uint64(b.To), uint64(max(b.Time, 0) / 1e6)})
}

// WithEarlierEnds adds to a result of WithEarlierBase the ends that the earlier base has in its attributes. It leaves
// out those that an expired tombstone has passed, and thins the rest out to fit.
func WithEarlierEnds(attributes, ofEarlier string) string {
	var a baseAttributes
	if json.Unmarshal([]byte(attributes), &a) != nil || a.Earlier == nil {
		return attributes
	}
	a.Ends = slices.DeleteFunc(endsIn(ofEarlier), func(e baseEnd) bool { return e.to() <= a.Earlier.Dropped })
	for ; len(a.Ends) > 0; a.Ends = withoutClosest(a.Ends) {
		b, _ := json.Marshal(a) // integers always encode
		if len(a.Ends) <= endsMax && len(b) <= attributesBytesMax {
			return string(b)
		}
	}
	return attributes
}

// withoutClosest removes the end whose neighbours are closest in time. The oldest goes last.
func withoutClosest(ends []baseEnd) []baseEnd {
	if len(ends) <= 2 {
		return ends[:len(ends)-1]
	}
	span := func(i int) int64 { return ends[i+1].seconds() - ends[i-1].seconds() }
	best := 1
	for i := 2; i < len(ends)-1; i++ {
		if span(i) < span(best) {
			best = i
		}
	}
	return slices.Delete(ends, best, best+1)
}

// EarlierEnd returns the end of the newest earlier base whose id is at most highest, as far as the attributes of a
// base's log tell; 0 if they name none.
func EarlierEnd(attributes string, highest fragment.LogID) (end fragment.LSN) {
	for _, e := range endsIn(attributes) {
		if e.log() <= highest {
			end = e.to()
		}
	}
	return end
}
