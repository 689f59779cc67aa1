package link

import (
	"slices"
	"time"
)

const (
	// sendBase is two full fragments, so that a chain always has one to send.
	sendBase = 16 << 20
	// Uploads may have in flight what their connections take in sendAhead, at the best rate of any sendInterval.
	sendAhead    = 4 * time.Second
	sendInterval = 250 * time.Millisecond
)

// sendRate bounds the uploads while no bottleneck is known. Without it, a node on a very slow link would send its whole
// buffer at once, and its clients would give up before the first acknowledgement.
//
// It counts bytes as the connections take them, so it does not depend on when the store answers. The bound never
// falls, and passes any buffer early in the first burst on a fast link. It is not safe for concurrent use.
type sendRate struct {
	recent []sentBytes // the intervals of the last second that have any, the oldest first
	best   int64       // the most bytes in any interval
}

type sentBytes struct {
	began time.Time
	bytes int64
}

// add reports whether the bound has risen.
func (r *sendRate) add(now time.Time, bytes int64) bool {
	if len(r.recent) == 0 || now.Sub(r.recent[len(r.recent)-1].began) > sendInterval {
		r.expire(now)
		r.recent = append(r.recent, sentBytes{began: now})
	}
	current := &r.recent[len(r.recent)-1]
	current.bytes += bytes
	if current.bytes <= r.best {
		return false
	}
	r.best = current.bytes
	return true
}

func (r *sendRate) expire(now time.Time) {
	r.recent = slices.DeleteFunc(r.recent, func(s sentBytes) bool { return now.Sub(s.began) > time.Second })
}

func (r *sendRate) lastSecond(now time.Time) (bytes int64) {
	r.expire(now)
	for _, s := range r.recent {
		bytes += s.bytes
	}
	return bytes
}

func (r *sendRate) bound() int64 {
	if r.best == 0 { // the driver reports no progress, or these are downloads
		return limitMax
	}
	return min(sendBase+r.best*int64(sendAhead/sendInterval), limitMax)
}
