package export

import (
	"fmt"
	"slices"
	"sort"

	"github.com/wpd-io/wpd"
)

// Range is the LSNs from From up to, but not including, To.
type Range struct {
	From wpd.LSN `json:"from"`
	To   wpd.LSN `json:"to"`
}

func (r Range) empty() bool { return r.From >= r.To }

// String names the first and the last LSN.
func (r Range) String() string { return fmt.Sprintf("%d to %d", r.From, r.To-1) }

// ranges is a set of LSNs. Its ranges are in order, and do not touch.
type ranges []Range

func (s *ranges) add(r Range) {
	if r.empty() {
		return
	}
	i := sort.Search(len(*s), func(i int) bool { return (*s)[i].To >= r.From })
	j := i
	for ; j < len(*s) && (*s)[j].From <= r.To; j++ {
		r = Range{min(r.From, (*s)[j].From), max(r.To, (*s)[j].To)}
	}
	*s = slices.Replace(*s, i, j, r)
}

// missing returns the parts of r that are not in the set.
func (s ranges) missing(r Range) (gaps []Range) {
	for _, have := range s[sort.Search(len(s), func(i int) bool { return s[i].To > r.From }):] {
		if have.From >= r.To {
			break
		}
		if have.From > r.From {
			gaps = append(gaps, Range{r.From, have.From})
		}
		r.From = have.To
	}
	if !r.empty() {
		gaps = append(gaps, r)
	}
	return gaps
}
