package life

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/wpd-io/wpd"
)

// The rare cases of a read of all logs.
const (
	prefixResumed = "a read of all logs has resumed from before the damage"
	prefixRefused = "a position from before the recovery is refused"
	prefixBeyond  = "a position after a fragment that is lost without a trace is refused"
	prefixLoss    = "a read of all logs has gone on after a loss"
)

// bookmark is where a follower of all logs has stopped.
type bookmark struct {
	position string
	next     map[wpd.LogID]wpd.LSN // it has the entries before
	passed   []string              // the keys of the chains' objects at that time
}

// prefixReading is what a read of all logs has returned.
type prefixReading struct {
	logs          map[wpd.LogID]*reading
	trims         []wpd.PrefixTrim
	mayHaveMissed bool
}

func (p *prefixReading) of(id wpd.LogID) *reading {
	if p.logs[id] == nil {
		p.logs[id] = &reading{entries: map[wpd.LSN]string{}}
	}
	return p.logs[id]
}

// toldOf reports whether the read has said that an entry was trimmed, or that it cannot tell.
func (p *prefixReading) toldOf(id wpd.LogID, lsn wpd.LSN) bool {
	covers := func(t wpd.PrefixTrim) bool { return t.Log == id && t.From <= lsn && lsn < t.To }
	return p.mayHaveMissed || slices.ContainsFunc(p.trims, covers)
}

// markTail returns the bookmark of a follower that has all entries. It reads none, so that no cache hides the damage.
func (l *life) markTail() bookmark {
	r, err := l.server.Client().ReadPrefix(l.ctx(), "", wpd.PrefixOptions{From: wpd.PrefixTail})
	l.must(err)
	b := bookmark{position: r.Position(), next: map[wpd.LogID]wpd.LSN{}}
	l.must(r.Close())
	b.passed, err = fs.Glob(os.DirFS(l.bucket), "chains/*/*")
	l.must(err)
	for _, t := range l.topics {
		for _, g := range t.logs {
			b.next[g.id] = g.end()
		}
	}
	return b
}

// checkPrefix reads all logs in one call, from the start and from a bookmark. Both must give what reads of each log give.
func (l *life) checkPrefix(b bookmark) {
	all, err := l.readPrefix(bookmark{position: wpd.PrefixEarliest})
	if err != nil {
		l.errorf("all logs cannot be read in one call", "%v", err)
		return
	}
	l.comparePrefix("a read of all logs: ", all, nil)

	all, err = l.readPrefix(b)
	switch {
	case errors.Is(err, wpd.ErrInvalid) && l.recovered:
		l.note(prefixRefused)
	case errors.Is(err, wpd.ErrInvalid) && l.lostClaim: // the node cannot tell that the position is of its incarnation
	case errors.Is(err, wpd.ErrInvalid) && l.lostPassedFragment(b):
		l.note(prefixBeyond)
	case err != nil:
		l.errorf("a read of all logs cannot resume", "%v", err)
	case l.recovered:
		l.errorf("a position from before the recovery is accepted", "%s", b.position)
	default:
		l.note(prefixResumed)
		l.comparePrefix("a resumed read of all logs: ", all, b.next)
		l.checkTrimsAreTold(all, b.next)
	}
}

// lostPassedFragment reports whether a chain may now end before a bookmark. The follower then has entries whose LSNs
// are given to others, so it must start over.
func (l *life) lostPassedFragment(b bookmark) bool {
	return slices.ContainsFunc(l.untraced, func(o *object) bool { return slices.Contains(b.passed, o.key) })
}

// readPrefix reads all logs, and past lost entries. After every other loss it goes on in a new call.
func (l *life) readPrefix(b bookmark) (*prefixReading, error) {
	all := &prefixReading{logs: map[wpd.LogID]*reading{}}
	from := b.position
	next := map[wpd.LogID]wpd.LSN{}
	maps.Copy(next, b.next)
	ctx := l.ctx()
	var r *wpd.PrefixReader
	defer func() {
		if r != nil {
			l.must(r.Close())
		}
	}()
	for losses := 0; ; {
		var err error
		if r == nil {
			if r, err = l.server.Client().ReadPrefix(ctx, "", wpd.PrefixOptions{From: from, AllowIncomplete: true, AllowStale: true}); err != nil {
				return nil, err
			}
		}
		page, err := r.Next(ctx)
		loss, isLoss := errors.AsType[*wpd.PrefixLossError](err)
		switch {
		case errors.Is(err, io.EOF):
			return all, nil
		case isLoss && losses < 1000:
			l.note(prefixLoss)
			losses++
			lost := all.of(loss.Loss.Log)
			lost.lost = append(lost.lost, [2]wpd.LSN{loss.Loss.From, loss.Loss.To})
			if losses%2 == 1 {
				l.must(r.Close())
				r = nil
				from = loss.Position
			}
		case err != nil:
			return nil, err
		}
		l.checkNoRepeat(page, next)
		for _, e := range page.Entries {
			all.of(e.LogID).entries[e.LSN] = dataOf(e.Entry)
		}
		all.trims = append(all.trims, page.Trimmed...)
		all.mayHaveMissed = all.mayHaveMissed || page.MayHaveMissed
	}
}

// checkNoRepeat checks that a page has and reports only entries from next on, and advances that.
func (l *life) checkNoRepeat(page wpd.PrefixPage, next map[wpd.LogID]wpd.LSN) {
	for _, t := range l.topics {
		for _, g := range t.logs {
			if slices.Contains(page.MayRepeat, g.name) && !t.compacted && g.cleanedTo == 0 {
				l.errorf("a read of all logs may repeat a log that is not compacted", "%s", g.name)
			}
		}
	}
	for _, t := range page.Trimmed {
		if t.To <= next[t.Log] || t.From != 0 && t.From < next[t.Log] {
			l.errorf("a read of all logs reports a trim of entries that it has", "%v; it has all before LSN %d", t, next[t.Log])
		}
	}
	for _, e := range page.Entries {
		if e.LSN < next[e.LogID] && !slices.Contains(page.MayRepeat, e.Log) {
			l.errorf("a read of all logs repeats an entry", "LSN %d of %s; it has all before LSN %d", e.LSN, e.Log, next[e.LogID])
		}
		next[e.LogID] = max(next[e.LogID], e.LSN+1)
	}
}

// checkTrimsAreTold checks that a resumed read has returned or reported each undamaged entry after its bookmark.
func (l *life) checkTrimsAreTold(all *prefixReading, next map[wpd.LogID]wpd.LSN) {
	for _, t := range l.topics {
		for _, g := range t.logs {
			got := all.of(g.id)
			for _, e := range g.entries {
				_, returned := got.entries[e.lsn]
				owed := e.lsn >= next[g.id] && !t.compacted && e.fate == fate{}
				if owed && !returned && !got.hasLost(e.lsn) && !all.toldOf(g.id, e.lsn) {
					l.errorf("a resumed read of all logs skips a trimmed entry in silence", "LSN %d of %s; it has reported %v", e.lsn, g.name, all.trims)
				}
			}
		}
	}
}

// comparePrefix reads each log, and ignores its entries before next. where begins the kinds of its failures.
func (l *life) comparePrefix(where string, all *prefixReading, next map[wpd.LogID]wpd.LSN) {
	for _, t := range l.topics {
		for _, g := range t.logs {
			got := *all.of(g.id)
			l.checkBytes(where, g, got)
			want, err := l.read(g.name) // afterwards, so that retention has taken at least as much
			l.must(err)
			for _, lsn := range slices.Sorted(maps.Keys(want.entries)) {
				if lsn >= next[g.id] && got.entries[lsn] != want.entries[lsn] {
					l.errorf(where+"an entry is missing", "LSN %d of %s; the read has lost %v, and that of the log %v", lsn, g.name, got.lost, want.lost)
				}
			}
			for _, e := range g.entries {
				if e.lsn >= next[g.id] && want.hasLost(e.lsn) && !got.hasLost(e.lsn) && got.entries[e.lsn] != e.data {
					l.errorf(where+"a lost entry is skipped in silence", "LSN %d of %s; the read has lost %v, and that of the log %v", e.lsn, g.name, got.lost, want.lost)
				}
			}
		}
	}
}
