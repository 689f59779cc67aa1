package testcluster

import (
	"maps"
	"slices"

	"github.com/wpd-io/wpd"
)

// Until returns the ledger against which [Check] holds a copy of the cluster, such as a backup.
// The copy must hold all that was promised until [Ledger.Now] was moment, except in the incomplete
// logs. Later outcomes count as unknown: a recovery may keep an entry from a single journal that
// the original has dropped, or has stored at another LSN.
func (l *Ledger) Until(moment int, incomplete []string) *Ledger {
	l.mu.Lock()
	defer l.mu.Unlock()
	promised := func(log string, event int) bool { return event <= moment && !slices.Contains(incomplete, log) }
	past := NewLedger(l.Run, nil)
	past.trims = maps.Clone(l.trims)
	ends := make(map[string]wpd.LSN) // of what was promised
	for _, original := range l.order {
		a := *original
		if !promised(a.Log, a.settled) {
			a.Conditional = a.Conditional || a.Outcome == Refused // its absence is no hole
			a.Outcome = Unknown
		}
		if a.Outcome == Acknowledged {
			ends[a.Log] = max(ends[a.Log], a.LSN+wpd.LSN(a.Count))
		}
		past.appends[a.Nonce] = &a
		past.order = append(past.order, &a)
	}
	for _, t := range l.tails {
		if promised(t.log, t.at) {
			ends[t.log] = max(ends[t.log], t.lsn)
			past.tails = append(past.tails, t)
		}
	}
	for _, r := range l.resumes {
		if promised(r.log, r.at) {
			past.resumes = append(past.resumes, r)
		}
	}
	for log, end := range ends {
		past.seen[log] = maps.Clone(l.seen[log])
		maps.DeleteFunc(past.seen[log], func(lsn wpd.LSN, _ uint32) bool { return lsn >= end })
	}
	return past
}

// LastSent returns what [Ledger.Now] was when the newest append in logs was sent, or 0.
func (l *Ledger) LastSent(logs []Contents) (moment int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, log := range logs {
		for _, e := range log.Entries {
			// Check reports the entries that the ledger does not know.
			if got, err := ParseEntry(e.Data); err == nil && l.appends[got.Nonce] != nil {
				moment = max(moment, l.appends[got.Nonce].sent)
			}
		}
	}
	return moment
}
