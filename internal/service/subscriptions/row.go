package subscriptions

import (
	"cmp"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// header is the state of a subscription without its rows.
type header struct {
	id      uint64
	epoch   uint64 // rises when the subscription is moved, which makes all receipts late
	name    string
	source  string         // the log's name as its creator gave it, or the prefix
	log     fragment.LogID // 0: source is a prefix
	config  api.SubscriptionConfig
	owner   string
	created fragment.Micros
	journal bool // a log of the source has journal durability

	next        fragment.LSN // the position of the read of a log
	position    string       // that of a prefix
	incarnation uint64       // that position belongs to
	// since is the highest id of a log when the read of a prefix began, or last may have missed entries. The read has
	// reported what it lacked of each log whose item in the trash has a higher id.
	since fragment.LogID

	deadLettered, skipped, deletedLogs uint64
	warning                            string
	letters                            letterBatch
}

func (h *header) ref() api.SubscriptionRef {
	if h.log == 0 {
		return api.SubscriptionRef{Name: h.name, Prefix: h.source, ID: h.id}
	}
	return api.SubscriptionRef{Name: h.name, Log: h.source, ID: h.id}
}

// letterBatch is the dead letters that may be on their way. The zero value is none.
type letterBatch struct {
	log      fragment.LogID // for dead letters
	sequence uint64         // of the first, under the subscription's producer
	letters  []letter       // never changed in place
}

type letter struct {
	unit rowID
	lsn  fragment.LSN
}

// kind says what a row is about. The numbers are stored.
type kind uint8

const (
	// These are units.
	kindLog   kind = iota // the entries of a log
	kindKey               // those with a key, whose hash is rowID.n
	kindEntry             // the entry at rowID.n
	kindGap               // the trimmed or lost entries from rowID.n on, unless the order is by log

	// These are notes about a log under a prefix, and have only a floor.
	kindRead     // the read has had the entries below floor, although it may return them again
	kindDeleted  // the log is deleted, and floor is its first entry that was not done
	kindRestored // the log was restored from the trash, and has the entries below floor from a deleted log
	kindsEnd
)

func (k kind) isUnit() bool { return k <= kindGap }

// isRange reports whether a unit has one span, with any number of entries. Otherwise it has a span for each entry.
func (k kind) isRange() bool { return k == kindLog || k == kindGap }

type rowID struct {
	log  fragment.LogID
	kind kind
	n    uint64
}

// span is the LSNs [from, to) of a unit.
type span struct {
	from, to fragment.LSN
	time     fragment.Micros // of the first entry, or of an earlier one
}

// row is what is stored of a unit or a note.
type row struct {
	id rowID
	// floor says that the unit's entries below it are done. A unit without spans is stored only if the read has yet to
	// pass those entries.
	floor fragment.LSN
	spans []span
	// singleBelow is the end of a run whose lease has expired. Its entries are delivered one at a time.
	singleBelow fragment.LSN
	failure     failure
	lease       lease
}

// failure is why the first entry of a unit is not done. The zero value is none.
type failure struct {
	attempts uint32
	text     string
	retryAt  fragment.Micros
	gapTo    fragment.LSN // unless 0, the LSNs up to it are trimmed or lost
	expired  bool         // the last attempt got no answer
	dead     bool         // the entry is to become a dead letter
}

// lease is the delivery that a worker has. The zero value is none.
type lease struct {
	term     uint64 // the nonce of the coordinator that made it
	serial   uint64
	to       fragment.LSN
	duration time.Duration
}

func (l lease) held() bool { return l.term != 0 }

// head returns the first LSN that may not be done.
func (r *row) head() fragment.LSN {
	if len(r.spans) == 0 {
		return r.floor
	}
	return r.spans[0].from
}

// end returns the LSN after those that the unit knows.
func (r *row) end() fragment.LSN {
	if len(r.spans) == 0 {
		return r.floor
	}
	return r.spans[len(r.spans)-1].to
}

func (r *row) isPendingBelow(lsn fragment.LSN) bool { return len(r.spans) > 0 && r.head() < lsn }

// search returns the index of the first span that ends after an LSN.
func (r *row) search(lsn fragment.LSN) int {
	i, _ := slices.BinarySearchFunc(r.spans, lsn+1, func(s span, to fragment.LSN) int { return cmp.Compare(s.to, to) })
	return i
}

func (r *row) contains(lsn fragment.LSN) bool {
	i := r.search(lsn)
	return i < len(r.spans) && r.spans[i].from <= lsn
}

// dropBelow raises the floor.
func (r *row) dropBelow(lsn fragment.LSN) {
	r.floor = max(r.floor, lsn)
	r.spans = r.spans[r.search(lsn):]
	if len(r.spans) == 0 {
		r.spans = nil
		return
	}
	r.spans[0].from = max(r.spans[0].from, lsn)
}

// clipped returns a copy without the LSNs from end on, and without a lease.
func (r *row) clipped(end fragment.LSN) row {
	c := *r
	c.floor = min(r.floor, end)
	c.singleBelow = min(r.singleBelow, end)
	c.lease = lease{}
	c.spans = nil
	for _, s := range r.spans {
		if s.from < end {
			c.spans = append(c.spans, span{s.from, min(s.to, end), s.time})
		}
	}
	if len(c.spans) == 0 {
		c.failure = failure{}
	}
	return c
}

func now() fragment.Micros { return fragment.Micros(time.Now().UnixMicro()) }

// timeOf returns the zero time for 0.
func timeOf(t fragment.Micros) time.Time {
	if t == 0 {
		return time.Time{}
	}
	return time.UnixMicro(int64(t))
}
