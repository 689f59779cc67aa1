package sim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
)

// A follower must be told of each entry that it never gets. No later read can check that, because the entry is gone.
// So the audit remembers all entries that any client has appended or read, and compares the gaps with them at the end.

// silence is a gap of which a follower was told nothing.
type silence struct {
	owedAfter time.Time // the gap may have entries that were appended until then
	by        string    // which call has found it
}

// deletionReport is a page's word that a log was deleted with entries from next on.
type deletionReport struct {
	next wpd.LSN
	by   string
}

// noteEntry records that a committed entry exists, and was appended after some time.
func (l *followedLog) noteEntry(lsn wpd.LSN, after time.Time) {
	if after.After(l.appendedAfter[lsn]) {
		l.appendedAfter[lsn] = after
	}
}

// earliestTime returns the earliest true time at which a node's clock can show that of an entry.
func (a *prefixAudit) earliestTime(d digest) time.Time { return time.UnixMicro(d.micros).Add(-a.skew) }

// appended notes an entry that was acknowledged from the bucket, in a call that began at some time.
func (a *prefixAudit) appended(id wpd.LogID, name string, lsn wpd.LSN, began time.Time) {
	a.reached(id, name, lsn+1)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.logs[id].noteEntry(lsn, began)
}

// read notes the entries that an ordinary read has returned.
func (a *prefixAudit) read(id wpd.LogID, entries map[wpd.LSN]digest) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for lsn, d := range entries {
		a.logs[id].noteEntry(lsn, a.earliestTime(d))
	}
}

// named returns an error if the log is known under another name.
func (a *prefixAudit) named(id wpd.LogID, name string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if l := a.logLocked(id, name); l.name != name {
		return fmt.Errorf("it had the name %s", l.name)
	}
	return nil
}

// untold notes a gap of which a follower was told nothing.
func (a *prefixAudit) untold(id wpd.LogID, name string, gap lsnRange, s silence) {
	a.mu.Lock()
	defer a.mu.Unlock()
	l := a.logLocked(id, name)
	if other, known := l.silences[gap]; !known || s.owedAfter.Before(other.owedAfter) {
		l.silences[gap] = s
	}
}

// reportedDeleted notes that a follower, which lacks the entries from next on, was told of a log's deletion.
func (a *prefixAudit) reportedDeleted(id wpd.LogID, name string, next wpd.LSN, by string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if l := a.logLocked(id, name); next > l.deletion.next {
		l.deletion = deletionReport{next: next, by: by}
	}
}

// ended notes a log's final tail.
func (a *prefixAudit) ended(id wpd.LogID, name string, tail wpd.LSN) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.logLocked(id, name).finalTail = tail
}

// auditEvidence checks what the followers were told, and what not. It follows learnEnds.
func (a *prefixAudit) auditEvidence() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(a.logs)) {
		l := a.logs[id]
		if err := l.checkEvidence(); err != nil {
			return fmt.Errorf("log %s, id %d: %w", l.name, id, err)
		}
	}
	return nil
}

func (l *followedLog) checkEvidence() error {
	switch reported := l.deletion.next != 0; {
	case reported && l.survives:
		return fmt.Errorf("it exists, and %s", l.deletion.by)
	case reported && l.finalTail != 0 && l.deletion.next >= l.finalTail:
		return fmt.Errorf("a follower had all its entries, which end before LSN %d, and %s", l.finalTail, l.deletion.by)
	}
	entries := slices.Sorted(maps.Keys(l.appendedAfter))
	for gap, s := range l.silences {
		from, _ := slices.BinarySearch(entries, gap.from)
		to, _ := slices.BinarySearch(entries, gap.to)
		for _, lsn := range entries[from:to] {
			if l.appendedAfter[lsn].After(s.owedAfter) {
				return fmt.Errorf("it had LSN %d, and %s: no page has told of the gap [%d, %d)", lsn, s.by, gap.from, gap.to)
			}
		}
	}
	return nil
}
