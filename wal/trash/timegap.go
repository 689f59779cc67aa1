package trash

import (
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

const (
	// jumpMin is the default pause between two passes of retention, which is no more exact than that.
	jumpMin = 10 * time.Minute
	// pauseMax is above a day, so that a program that runs daily meets no gap.
	pauseMax = 25 * time.Hour
	// aftermath is for how long after a gap an expiry passes through the trash.
	aftermath = 24 * time.Hour
	// oldestLogs is up to which id the oldest log is looked for, because a wrong clock may have dated the first.
	oldestLogs = 1024
)

// ExpiryOwner has the share of the trash that expiries take, so they push out no item of a token.
const ExpiryOwner = "(expiry)"

// TimeGap is the latest gap that a GapWatch has found. The zero value means that there was none.
type TimeGap struct {
	Time fragment.Micros // when it was noticed
	// Recent says that what expires now must pass through the trash.
	Recent bool
	// Unrecorded says that the window of the trash has yet to begin anew at Time.
	Unrecorded bool
}

// GapWatch notices that a node's clock has jumped, or that a cluster has not run for long. A node cannot tell the second
// from a clock that was set wrong while it was stopped, so it treats both as a gap. Safe for concurrent use.
//
// After a gap, what expires passes through the trash, and the window of the trash begins anew. That restart is also
// the record of the gap, by which other nodes and later processes know of it.
type GapWatch struct {
	wall    func() time.Time // without a monotonic reading
	started time.Time        // by wall

	mu                 sync.Mutex
	lastMono, lastWall time.Time // of the last look
	looked             bool
	noticed            time.Time // zero: no gap yet
	began              time.Time // the last time known before that gap; zero: none is
}

// NewGapWatch returns the GapWatch of a node that starts now.
func NewGapWatch() *GapWatch { return newGapWatch(func() time.Time { return time.Now().Round(0) }) }

func newGapWatch(wall func() time.Time) *GapWatch {
	started := wall()
	return &GapWatch{wall: wall, started: started, lastMono: time.Now(), lastWall: started}
}

// Look returns the latest gap. Call it after reading the time by which something expires, so that a jump in between
// counts. The first call must precede the node's first collection, which replaces the evidence of a pause.
func (w *GapWatch) Look(m *fsm.State) TimeGap {
	w.mu.Lock()
	defer w.mu.Unlock()
	mono, now := time.Now(), w.wall()
	restarted := windowStart(m)
	jump := now.Sub(w.lastWall) - mono.Sub(w.lastMono)
	paused := !w.looked && w.started.Sub(LastCollection(m, now)) > pauseMax && w.started.Sub(restarted) > pauseMax
	misdated := restarted.Sub(now) > jumpMin // it would put off all purges until that time
	switch {
	case paused:
		w.began, w.noticed = LastCollection(m, now), now
	case jump.Abs() > jumpMin:
		w.began, w.noticed = w.lastWall, now
	case misdated:
		w.noticed = now
	}
	w.lastMono, w.lastWall = mono, now
	w.looked = true

	window := time.Duration(m.TrashWindow()) * time.Microsecond
	if window == 0 {
		return TimeGap{}
	}
	latest := restarted
	if misdated || w.noticed.After(restarted) {
		latest = w.noticed
	}
	return TimeGap{
		Time:   fragment.Micros(latest.UnixMicro()),
		Recent: now.Sub(latest) < aftermath,
		// A gap within a restarted window does not extend it, or a series of gaps would keep an item for ever.
		Unrecorded: misdated || w.noticed.Sub(restarted) > window,
	}
}

// ExpiryTime returns the time by which things expire that the trash cannot keep. That is now, unless a gap is recent.
// Then it is the start of the gap, so that a program that runs rarely still lets them expire, or 0 if that is unknown.
func (w *GapWatch) ExpiryTime(m *fsm.State) fragment.Micros {
	now := fragment.Micros(w.wall().UnixMicro())
	if !w.Look(m).Recent {
		return now
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return min(fragment.Micros(max(w.began.UnixMicro(), 0)), now)
}

// windowStart returns when the window of the trash last began anew, or the Unix epoch.
func windowStart(m *fsm.State) time.Time {
	oldest := &fsm.TrashItem{}
	return time.UnixMicro(int64(m.TrashExpiry(oldest) - m.TrashWindow()))
}

// LastCollection returns when the last collection ended. Before the first, it returns the time of the oldest log or
// item of the trash, and at most now.
func LastCollection(m *fsm.State, now time.Time) time.Time {
	if collected := m.Collection().Time; collected != 0 {
		return time.UnixMicro(int64(collected))
	}
	oldest := fragment.Micros(now.UnixMicro())
	logs, _, _ := fsm.ChangedLogs(m, fsm.Mark{}) // all of them, in the order of their creation
	for _, l := range logs {
		oldest = min(oldest, l.Created)
		if l.ID > oldestLogs {
			break
		}
	}
	for item := range m.Trash() {
		oldest = min(oldest, item.Time)
	}
	return time.UnixMicro(int64(oldest))
}

// ExpiryRoom returns how many more items of ExpiryOwner the trash takes without pushing one out.
func ExpiryRoom(m *fsm.State) int {
	own, all := fsm.TrashOwnerItemsMax, fsm.TrashItemsMax
	for item := range m.Trash() {
		all--
		if item.Owner == ExpiryOwner {
			own--
		}
	}
	return min(own, all)
}
