package link

import "time"

const (
	// sendBase is two full fragments, so that a chain always has one to send.
	sendBase = 16 << 20
	// Uploads may have in flight what their connections take in sendAhead, at the best rate of any sendInterval.
	sendAhead    = 2 * time.Second
	sendInterval = 250 * time.Millisecond
)

// sendRate bounds the uploads while no bottleneck is known. Without it, a node on a very slow link would send its whole
// buffer at once, and its clients would give up before the first acknowledgement.
//
// It counts bytes as the connections take them, so it does not depend on when the store answers. The bound never
// falls, and passes any buffer early in the first burst on a fast link. It is not safe for concurrent use.
type sendRate struct {
	began time.Time // the current interval
	bytes int64     // in that
	best  int64     // in any interval
}

// add reports whether the bound has risen.
func (r *sendRate) add(now time.Time, bytes int64) bool {
	if now.Sub(r.began) > sendInterval {
		r.began = now
		r.bytes = 0
	}
	r.bytes += bytes
	if r.bytes <= r.best {
		return false
	}
	r.best = r.bytes
	return true
}

func (r *sendRate) bound() int64 {
	if r.best == 0 { // the driver reports no progress, or these are downloads
		return limitMax
	}
	return min(sendBase+r.best*int64(sendAhead/sendInterval), limitMax)
}
