package subscriptions

import (
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// unit is entries that are delivered in order, with at most one delivery out.
type unit struct {
	row
	firstSpan [1]span // saves most units an allocation
	// unreadTo, unless 0, is the end of an earlier coordinator's delivery that this one's read has not passed. The unit
	// stays until then, so that its floor and its lease apply to those entries.
	unreadTo fragment.LSN
	key      string // the start of its key, if it has had many entries

	// cached has all entries of the unit below cachedTo. The others are read again when their turn comes.
	cached      []api.Match
	cachedTo    fragment.LSN
	cachedBytes int

	changed  bool         // it is in subscription.changedUnits
	storedTo fragment.LSN // the end of its spans in the table; 0: the table has no row
	settling int          // rounds that have yet to store that entries of it are done

	// A unit is in at most one queue or among the timers.
	queue      *queue
	prev, next *unit
	timerIndex int // from 1; 0: it has no timer
	due        fragment.Micros
}

// unitOf returns the unit that an entry belongs to.
func unitOf(order api.Order, log fragment.LogID, e *api.Match) rowID {
	if order == api.OrderByLog {
		return rowID{log: log, kind: kindLog}
	}
	if key, ok := e.Key(); ok && order == api.OrderByKey {
		return rowID{log: log, kind: kindKey, n: xxhash.Sum64(key)} // keys with one hash only wait for each other
	}
	return rowID{log: log, kind: kindEntry, n: uint64(e.LSN)}
}

// isWhollyCached reports whether the cache may take an entry after the unit's end.
func (u *unit) isWhollyCached() bool { return len(u.spans) == 0 || u.cachedTo >= u.end() }

// firstUncached returns the first LSN of the unit that the cache may lack, or its end.
func (u *unit) firstUncached() fragment.LSN {
	i := u.search(u.cachedTo)
	if i == len(u.spans) {
		return u.end()
	}
	return max(u.spans[i].from, u.cachedTo)
}

const (
	keyNamedFrom = 8 // entries
	keyBytesMax  = 100
)

// noteKey remembers the key of a unit that may come to fill the table. Keys are not stored, because the shard's log is
// not encrypted.
func (u *unit) noteKey(e *api.Match) {
	if u.key == "" && len(u.spans) >= keyNamedFrom {
		key, _ := e.Key()
		u.key = string(key[:min(len(key), keyBytesMax)])
	}
}

// entryOverhead is about what an entry, or a header, takes in memory and in a response besides its content.
const entryOverhead = 64

func sizeOf(e *api.Match) int {
	size := entryOverhead + len(e.Data)
	for _, h := range e.Headers {
		size += entryOverhead + len(h.Key) + len(h.Value)
	}
	return size
}

// cloneEntry keeps an entry that waits from pinning all that was fetched with it.
func cloneEntry(e api.Match) api.Match {
	e.Data = slices.Clone(e.Data)
	e.Headers = slices.Clone(e.Headers)
	for i, h := range e.Headers {
		e.Headers[i] = fragment.Header{Key: strings.Clone(h.Key), Value: slices.Clone(h.Value)}
	}
	return e
}

// queue is a list of units. The zero value is empty.
type queue struct {
	first, last *unit
	len         int
}

func (q *queue) push(u *unit) {
	u.queue = q
	u.prev = q.last
	if q.last == nil {
		q.first = u
	} else {
		q.last.next = u
	}
	q.last = u
	q.len++
}

func (q *queue) remove(u *unit) {
	if u.prev == nil {
		q.first = u.next
	} else {
		u.prev.next = u.next
	}
	if u.next == nil {
		q.last = u.prev
	} else {
		u.next.prev = u.prev
	}
	u.queue, u.prev, u.next = nil, nil, nil
	q.len--
}

// timers is a heap of the units that wait for the end of a lease or for their next attempt. It implements heap.Interface.
type timers []*unit

func (t timers) Len() int           { return len(t) }
func (t timers) Less(i, j int) bool { return t[i].due < t[j].due }

func (t timers) Swap(i, j int) {
	t[i], t[j] = t[j], t[i]
	t[i].timerIndex = i + 1
	t[j].timerIndex = j + 1
}

func (t *timers) Push(x any) {
	u := x.(*unit)
	*t = append(*t, u)
	u.timerIndex = len(*t)
}

func (t *timers) Pop() any {
	last := len(*t) - 1
	u := (*t)[last]
	(*t)[last] = nil
	*t = (*t)[:last]
	u.timerIndex = 0
	return u
}
