package subscriptions

import (
	"cmp"
	"container/heap"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// workersGoneAfter is how long after its last call a worker counts as present.
	workersGoneAfter = 30 * time.Second
	// positionStoredEvery keeps the position of a quiet prefix from ageing while other logs are written.
	positionStoredEvery = 6 * time.Hour
)

// retryDelay is the delay after a failure, unless the worker has asked for one.
var retryDelay = retry.Backoff{Min: time.Second, Max: time.Minute}

// subscription is the state of a subscription at its coordinator, whose mutex guards it.
type subscription struct {
	header
	c         *coordinator
	ctx       context.Context
	cancel    context.CancelFunc
	stopped   error  // why this object serves no more calls
	createdIn *round // nil: an earlier term's

	units   map[rowID]*unit
	unitsIn map[fragment.LogID]int
	unread  int // units with unreadTo
	pending int // spans of all units
	notes   map[rowID]fragment.LSN
	gaps    map[fragment.LogID][]*unit // of kindGap, in order
	lastGap *unit                      // the last that was found stuck at trimmed or lost entries

	ready     queue // its first entry is cached
	cold      queue // to be read again
	loading   queue
	dead      queue
	behindGap queue
	suspects  suspects
	timers    timers

	changeAction action // for the next round
	isChanged    bool   // it is in coordinator.changed
	changedUnits []*unit
	changedNotes map[rowID]bool
	storedAt     fragment.Micros

	waiters    []*waiter
	pulledAt   fragment.Micros
	appetite   int             // the entries that the last pull asked for
	resumeAt   fragment.Micros // no delivery comes before
	repeatsDue fragment.Micros // see askToRepeat
	timer      *time.Timer
	timerAt    fragment.Micros // 0: it is not running

	reading
	cache
	loads          int
	sendingLetters bool
	lettersErr     error
}

// add makes a subscription of x, and keeps its rows. The table has it already, unless the caller calls replaceStored.
func (c *coordinator) add(x *stored) *subscription {
	s := &subscription{
		header: x.header, c: c, changeAction: actionUpdate, storedAt: now(),
		units: map[rowID]*unit{}, unitsIn: map[fragment.LogID]int{}, notes: map[rowID]fragment.LSN{}, gaps: map[fragment.LogID][]*unit{},
	}
	s.ctx, s.cancel = context.WithCancel(c.ctx)
	c.subscriptions[s.key()] = s
	inOrder := func(a, b *row) int { return cmp.Or(cmp.Compare(a.id.log, b.id.log), cmp.Compare(a.head(), b.head())) }
	for _, r := range slices.SortedFunc(maps.Values(x.rows), inOrder) {
		if !r.id.kind.isUnit() {
			s.notes[r.id] = r.floor
			continue
		}
		u := s.newUnit(r.id)
		u.row = *r
		u.storedTo = max(r.end(), 1)
		s.addPending(len(r.spans))
		if len(r.spans) == 0 {
			s.setUnread(u, max(r.floor, r.lease.to, 1))
		}
		if r.lease.held() && s.isSuspect(u) {
			s.suspects.noteLease(u, now())
		}
		if r.failure.gapTo != 0 {
			s.lastGap = u
		}
		u.due = now() + micros(r.lease.duration) // its extensions were not stored
		s.schedule(u)
	}
	return s
}

// replaceStored makes the next round store all of a subscription that add has just made.
func (s *subscription) replaceStored() {
	s.changeAction = actionReplace
	for _, u := range s.units {
		u.storedTo = 0
		s.touchUnit(u)
	}
	for id, lsn := range s.notes {
		s.setNote(id, lsn)
	}
	s.touch()
	s.createdIn = s.c.store()
}

// remove deletes the subscription with the next round.
func (s *subscription) remove(cause error) {
	s.stop(cause)
	s.addPending(-s.pending)
	delete(s.c.subscriptions, s.key())
	s.changeAction = actionRemove
	s.touch()
}

// stop ends the subscription's calls and its work, and keeps its units.
func (s *subscription) stop(cause error) {
	if s.stopped != nil {
		return
	}
	s.stopped = cause
	s.cancel()
	s.stopReading()
	for _, u := range s.units {
		s.uncache(u, 0)
	}
	for len(s.waiters) > 0 {
		s.reply(s.waiters[0], api.Pulled{}, cause)
	}
	if s.timer != nil {
		s.timer.Stop()
	}
}

// locked calls f with the coordinator's mutex held, unless the subscription is stopped. It reports whether it did.
func (s *subscription) locked(f func()) (ran bool) {
	s.c.locked(func() {
		if ran = s.stopped == nil; ran {
			f()
			s.steer()
		}
	})
	return ran
}

// steer does what the subscription's state calls for. It ends each change of that state.
func (s *subscription) steer() {
	if s.stopped != nil {
		return
	}
	t := now()
	for len(s.timers) > 0 && s.timers[0].due <= t {
		s.onDue(s.timers[0])
	}
	s.steerCache(t)
	s.serveWaiters(t)
	s.startLoads(t)
	s.startLetters()
	s.steerReader(t)
	s.endChecks()
	s.setTimer(t)
}

func (s *subscription) hasWorkers(t fragment.Micros) bool {
	return len(s.waiters) > 0 || t < s.pulledAt+micros(workersGoneAfter)
}

func (s *subscription) setTimer(t fragment.Micros) {
	next := fragment.Micros(math.MaxInt64)
	consider := func(at fragment.Micros) {
		if at > t {
			next = min(next, at)
		}
	}
	if len(s.timers) > 0 {
		consider(s.timers[0].due)
	}
	if len(s.waiters) > 0 {
		consider(s.resumeAt)
		consider(s.starvedAt())
		consider(s.suspects.until)
		consider(s.repeatsDue)
	} else {
		consider(s.pulledAt + micros(workersGoneAfter))
		if s.cachedBytes > 0 {
			consider(t + micros(unusedAfter))
		}
	}
	if next == math.MaxInt64 || s.timerAt != 0 && s.timerAt <= next {
		return
	}
	s.timerAt = next
	wait := time.Duration(next-t) * time.Microsecond
	if s.timer != nil {
		s.timer.Reset(wait)
		return
	}
	s.timer = time.AfterFunc(wait, func() { s.locked(func() { s.timerAt = 0 }) })
}

func (s *subscription) newUnit(id rowID) *unit {
	u := &unit{row: row{id: id}}
	s.units[id] = u
	s.unitsIn[id.log]++
	if id.kind == kindGap {
		s.gaps[id.log] = append(s.gaps[id.log], u)
	}
	return u
}

func (s *subscription) addPending(n int) {
	s.pending += n
	s.c.pending += n
}

func (s *subscription) setUnread(u *unit, to fragment.LSN) {
	s.unread += int(bit(to != 0, 1)) - int(bit(u.unreadTo != 0, 1))
	u.unreadTo = to
}

// schedule puts a unit where its state says. A leased unit's due must be the end of its lease.
func (s *subscription) schedule(u *unit) {
	if u.queue != nil {
		u.queue.remove(u)
	}
	if u.timerIndex != 0 {
		heap.Remove(&s.timers, u.timerIndex-1)
	}
	switch {
	case u.lease.held():
		heap.Push(&s.timers, u)
	case u.settling > 0: // the round's end schedules it
	case len(u.spans) == 0:
		s.forget(u)
	case s.isBehindGap(u, u.head()):
		s.uncache(u, 0)
		s.behindGap.push(u)
	case u.failure.retryAt != 0 && u.failure.retryAt > now():
		u.due = u.failure.retryAt
		heap.Push(&s.timers, u)
	case u.failure.dead:
		s.dead.push(u)
	case len(u.cached) > 0 && s.isSuspect(u):
		s.suspects.queue.push(u)
	case len(u.cached) > 0:
		s.ready.push(u)
	default:
		s.cold.push(u)
	}
}

// forget drops a unit without entries, unless the read has yet to pass it.
func (s *subscription) forget(u *unit) {
	if u.unreadTo != 0 || s.units[u.id] != u {
		return
	}
	delete(s.units, u.id)
	if s.unitsIn[u.id.log]--; s.unitsIn[u.id.log] == 0 {
		delete(s.unitsIn, u.id.log)
	}
	if u.id.kind == kindGap {
		s.forgetGap(u)
	}
}

func (s *subscription) forgetGap(gap *unit) {
	log := gap.id.log
	s.gaps[log] = slices.DeleteFunc(s.gaps[log], func(u *unit) bool { return u == gap })
	if len(s.gaps[log]) == 0 {
		delete(s.gaps, log)
	}
	for range s.behindGap.len {
		s.schedule(s.behindGap.first)
	}
}

// isBehindGap reports whether an entry of a unit must wait for missing entries, any of which may have had its key.
func (s *subscription) isBehindGap(u *unit, lsn fragment.LSN) bool {
	gaps := s.gaps[u.id.log]
	return u.id.kind == kindKey && len(gaps) > 0 && lsn >= fragment.LSN(gaps[0].id.n)
}

func (s *subscription) onDue(u *unit) {
	if u.lease.held() {
		s.expire(u)
	}
	s.schedule(u)
}

// complete notes that the entries of a unit below an LSN are done. The caller must schedule the unit.
func (s *subscription) complete(u *unit, below fragment.LSN) (progressed bool) {
	if below <= u.head() {
		return false
	}
	spans := len(u.spans)
	u.dropBelow(below)
	s.addPending(len(u.spans) - spans)
	s.uncacheDone(u)
	u.failure = failure{}
	if u.singleBelow <= u.head() {
		u.singleBelow = 0
	}
	s.touchUnit(u)
	return true
}

// completeDurably is complete, and holds back the unit's next entries until that is stored. Otherwise a worker could
// get an entry again after a take-over, while another one has its successor.
func (s *subscription) completeDurably(u *unit, below fragment.LSN) (progressed bool) {
	if !s.complete(u, below) {
		return false
	}
	r := s.c.store()
	if u.id.kind != kindEntry {
		u.settling++
		r.settled = append(r.settled, settledUnit{s, u})
	}
	return true
}

// fail counts a failed attempt of a unit's first entry. The caller must schedule the unit.
func (s *subscription) fail(u *unit, text string, delay time.Duration, mayDie bool) {
	f := failure{attempts: min(u.failure.attempts, math.MaxUint32-2) + 1, text: text}
	f.dead = mayDie && s.config.MaxAttempts != 0 && f.attempts >= s.config.MaxAttempts
	if delay == 0 {
		delay = retryDelay.Jittered(int(min(f.attempts-1, 32)))
	}
	if !f.dead {
		f.retryAt = now() + micros(delay)
	}
	u.failure = f
	s.uncacheFailed(u)
	s.touchUnit(u)
	s.c.store()
	s.c.counts.failed.Inc()
}

// stall notes that a unit's first entry cannot be read now. That is no attempt.
func (s *subscription) stall(u *unit, text string, gapTo fragment.LSN) {
	text = clipError(text)
	if u.failure.text != text || u.failure.gapTo != gapTo {
		s.touchUnit(u)
		s.c.storeSoon()
	}
	u.failure.text = text
	u.failure.gapTo = gapTo
	u.failure.retryAt = now() + micros(retryDelay.Min)
	if gapTo != 0 { // only a repair can help
		s.lastGap = u
		u.failure.retryAt = now() + micros(retryDelay.Max)
	}
	s.schedule(u)
}

// warn keeps a notice that the subscription's operator must see.
func (s *subscription) warn(text string) {
	s.warning = fmt.Sprintf("%s: %s", time.Now().UTC().Format(time.RFC3339), text)
	s.touch()
	s.c.cfg.Logger.Warn("a subscription needs attention", "subscription", s.name, "source", s.source, "why", text)
}

// touch makes the next round store the header.
func (s *subscription) touch() {
	if !s.isChanged {
		s.isChanged = true
		s.c.changed = append(s.c.changed, s)
	}
}

func (s *subscription) touchUnit(u *unit) {
	if !u.changed {
		u.changed = true
		s.changedUnits = append(s.changedUnits, u)
		s.touch()
	}
}

// setNote removes the note if lsn is 0.
func (s *subscription) setNote(id rowID, lsn fragment.LSN) {
	if lsn == 0 {
		delete(s.notes, id)
	} else {
		s.notes[id] = lsn
	}
	if s.changedNotes == nil {
		s.changedNotes = map[rowID]bool{}
	}
	s.changedNotes[id] = true
	s.touch()
}

// takeChange returns what has changed since the last call.
func (s *subscription) takeChange() change {
	c := change{action: s.changeAction, header: s.header}
	s.isChanged = false
	if c.action == actionRemove {
		return c
	}
	c.rows = make([]rowChange, 0, len(s.changedUnits)+len(s.changedNotes))
	for _, u := range s.changedUnits {
		if r, needed := u.takeChange(); needed {
			c.rows = append(c.rows, r)
		}
	}
	for id := range s.changedNotes {
		r := rowChange{actionReplace, row{id: id, floor: s.notes[id]}}
		if r.floor == 0 {
			r.action = actionRemove
		}
		c.rows = append(c.rows, r)
	}
	s.changeAction = actionUpdate
	s.changedUnits = nil
	s.changedNotes = nil
	s.storedAt = now()
	return c
}

func (u *unit) takeChange() (_ rowChange, needed bool) {
	u.changed = false
	if len(u.spans) == 0 && u.unreadTo == 0 {
		needed = u.storedTo != 0
		u.storedTo = 0
		return rowChange{actionRemove, row{id: u.id}}, needed
	}
	c := rowChange{actionReplace, u.row}
	if u.storedTo != 0 && u.id.kind == kindKey { // it may have many spans, and only the new ones are stored
		c.action = actionUpdate
		c.spans = c.spans[u.search(u.storedTo):]
	}
	c.spans = slices.Clone(c.spans)
	u.storedTo = max(u.end(), 1)
	return c, true
}
