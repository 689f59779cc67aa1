package reading

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// A scan asks the metadata which logs may have entries without a row, and which indexes can have rows of the prefix.

// newLogsMax is up to how many new logs a scan looks up one by one, instead of listing the prefix.
const newLogsMax = 4096

func (s *Service) eachLogUnder(prefix string, f func(*fsm.Log)) {
	fsm.ScanLogs(s.meta.View, prefix, func(_ *fsm.State, m *fsm.Log) bool {
		if isUnder(prefix, m) {
			f(m)
		}
		return true
	})
}

// logLister completes a scan.
type logLister struct {
	*prefixStream
	scan   *prefixScan
	newest fragment.LogID          // of the round; later logs wait for the next
	unused map[fragment.Epoch]bool // the chains with indexes that no log so far needs
}

// listLogs sets the scan's logs and visits, and drops the indexes that it does not need. For a round at the tail it looks
// only at the new and the deleted logs.
func (st *prefixStream) listLogs(scan *prefixScan) {
	l := logLister{prefixStream: st, scan: scan, newest: scan.end.Log}
	if st.endsAtTo() {
		l.newest = st.at.To.Log
	}
	if len(scan.indexes) == 0 && !scan.retired && l.newest-st.at.From.Log <= newLogsMax {
		for id := st.at.From.Log + 1; id <= l.newest; id++ {
			if m, err := st.s.meta.Log(id); err == nil && isUnder(st.scope.Prefix, m) {
				l.noteLog(m)
			}
		}
		l.noteDeletedLogs(st.at.From.Deleted)
	} else {
		l.listAll()
	}
	slices.Sort(scan.visits)
}

func (l *logLister) listAll() {
	scan := l.scan
	// Before deletions were recorded, an index may have had rows of a log that nothing names.
	scan.mayHaveMissed = scan.mayHaveMissed || !l.at.From.Exact()
	l.unused = make(map[fragment.Epoch]bool)
	for _, x := range scan.indexes {
		l.unused[x.chain.view.Chain.Epoch] = true
	}
	l.s.eachLogUnder(l.scope.Prefix, func(m *fsm.Log) {
		scan.logs = append(scan.logs, m.ID)
		l.noteLog(m)
		l.noteChains(m)
	})
	scan.wide = l.s.metadataShow(func(m *fsm.State) bool { return 4*len(scan.logs) >= m.UserLogCount() })
	since := uint64(0) // a log's last rows can come after its deletion
	if l.inFirstRound() {
		since = l.at.From.Deleted
	}
	l.noteDeletedLogs(since)
	slices.Sort(scan.logs)
	scan.indexes = slices.DeleteFunc(scan.indexes, func(x scannedIndex) bool { return l.unused[x.chain.view.Chain.Epoch] })
}

func (l *logLister) noteLog(m *fsm.Log) {
	isNew := m.ID > l.at.From.Log
	hasEntriesWithoutRows := m.Start() < m.OwnFirst() || m.InheritedFrom != 0 && !l.inFirstRound()
	untraced := l.lacksTraces(l.scan, m)
	if m.ID <= l.newest && (isNew && hasEntriesWithoutRows || m.Base != nil && untraced) {
		l.scan.visits = append(l.scan.visits, m.ID)
	}
	// If the oldest extent has lost entries, its index tells whether the reader has had them. But a round that has
	// ended earlier may not reach those.
	if _, seen := l.next[m.ID]; untraced && m.Base == nil && !seen && l.scan.retired {
		oldest, ok := m.ExtentAt(m.First)
		_, afterRound := l.at.To.Next(oldest.Epoch)
		if ok && (oldest.First == m.First || l.endsAtTo() && afterRound) {
			l.scan.mayHaveMissed = true
		}
	}
}

// noteChains keeps the indexes that can have rows or dropped entries of a log.
func (l *logLister) noteChains(m *fsm.Log) {
	if len(l.unused) == 0 {
		return
	}
	if !l.inFirstRound() && l.hasForgottenExtents(m) {
		clear(l.unused)
	}
	for _, x := range m.AllExtents() {
		delete(l.unused, x.Epoch)
	}
}

// hasForgottenExtents reports whether the metadata may have dropped an extent with entries after the stream's point.
func (st *prefixStream) hasForgottenExtents(m *fsm.Log) bool {
	extents := m.AllExtents()
	if len(extents) == 0 || extents[0].Previous == 0 || extents[0].First <= max(m.Fork.Start(), 1) {
		return false
	}
	_, after := st.at.From.Next(extents[0].Epoch)
	return after
}

// lacksTraces reports whether a log may have lost entries after the stream's point that the scan has no span of.
func (st *prefixStream) lacksTraces(scan *prefixScan, m *fsm.Log) bool {
	if !st.at.From.Exact() {
		return scan.compacted || scan.retired
	}
	return scan.retired && st.hasForgottenExtents(m)
}

// noteDeletedLogs looks at the deletions after a number, and at those of the logs in which the reader is behind.
func (l *logLister) noteDeletedLogs(since uint64) {
	l.s.meta.View(func(m *fsm.State) {
		for d := range fsm.DeletedSince(m, since) {
			if nameIsUnder(l.scope.Prefix, d.Name) {
				l.noteDeleted(m, d)
			}
		}
		for id := range l.at.Next {
			if _, exists := m.Log(id); !exists {
				l.scan.visits = append(l.scan.visits, id)
			}
		}
	})
}

func (l *logLister) noteDeleted(m *fsm.State, d *fsm.DeletedLog) {
	from := l.at.From
	isNew := d.ID > from.Log
	unread := isNew && d.Inherited
	for _, e := range d.Epochs {
		n, after := from.Next(e)
		c, exists := m.Chain(e)
		switch {
		case !after || !exists:
		case !c.Retired:
			delete(l.unused, e)
			l.scan.logs = append(l.scan.logs, d.ID)
		case isNew || e > from.Epoch:
			unread = true
		case n < c.Seal.At && d.Number > from.Deleted:
			l.scan.mayHaveMissed = true
		}
	}
	if _, after := from.Next(d.Epochs[1]); after && d.Inherited && d.Epochs[0] == 0 && d.Number > from.Deleted {
		// Its last entries may be in an extent that a trim had dropped, on any chain.
		clear(l.unused)
		l.scan.logs = append(l.scan.logs, d.ID)
		l.scan.mayHaveMissed = l.scan.mayHaveMissed || l.scan.retired && !isNew
	}
	if unread && d.Number > from.Deleted && d.ID <= l.newest {
		l.scan.visits = append(l.scan.visits, d.ID)
	}
}
