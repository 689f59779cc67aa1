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
	all, err := l.readPrefix(wpd.PrefixEarliest)
	if err != nil {
		l.errorf("all logs cannot be read in one call", "%v", err)
		return
	}
	l.comparePrefix("a read of all logs: ", all, nil)

	all, err = l.readPrefix(b.position)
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
	}
}

// lostPassedFragment reports whether a chain may now end before a bookmark. The follower then has entries whose LSNs
// are given to others, so it must start over.
func (l *life) lostPassedFragment(b bookmark) bool {
	return slices.ContainsFunc(l.untraced, func(o *object) bool { return slices.Contains(b.passed, o.key) })
}

// readPrefix reads all logs, and past lost entries. After every other loss it goes on in a new call.
func (l *life) readPrefix(from string) (map[wpd.LogID]*reading, error) {
	all := map[wpd.LogID]*reading{}
	of := func(id wpd.LogID) *reading {
		if all[id] == nil {
			all[id] = &reading{entries: map[wpd.LSN]string{}}
		}
		return all[id]
	}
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
			lost := of(loss.Loss.Log)
			lost.lost = append(lost.lost, [2]wpd.LSN{loss.Loss.From, loss.Loss.To})
			if losses%2 == 1 {
				l.must(r.Close())
				r = nil
				from = loss.Position
			}
		case err != nil:
			return nil, err
		}
		for _, e := range page.Entries {
			of(e.LogID).entries[e.LSN] = dataOf(e.Entry)
		}
	}
}

// comparePrefix reads each log, and ignores its entries before next. where begins the kinds of its failures.
func (l *life) comparePrefix(where string, all map[wpd.LogID]*reading, next map[wpd.LogID]wpd.LSN) {
	for _, t := range l.topics {
		for _, g := range t.logs {
			got := reading{}
			if all[g.id] != nil {
				got = *all[g.id]
			}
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
