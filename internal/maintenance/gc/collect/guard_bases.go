package collect

import (
	"context"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/trash"
)

// A base replaces entries on any chain, and their objects may die long after the cleaning. So the directory of
// each dead object decides which bases are read.

const (
	rowsAtOnce = 1024
	// A large base is read again only after a second for each rereadBytesPerSec, so that a trickle of garbage
	// does not have it read in every sweep.
	rereadBytesPerSec = 1 << 20
	// youngBase is how long the objects of any deleted log count as those of a base's predecessor.
	youngBase = 24 * time.Hour
)

// baseCheck is the part of a check that reads bases.
type baseCheck struct {
	k        *check
	all      []*fsm.Log                      // one user of each base
	bySource map[fragment.LogID][]*fsm.Log   // the same, by the logs whose entries the base may have
	starts   map[fragment.LogID]fragment.LSN // by base: see startOf
	seen     map[fragment.LogID]seenBase     // is Collector.seenBases

	mu     sync.Mutex
	intact map[fragment.LogID]time.Time // is Collector.intactBases
}

func (c *Collector) newBaseCheck(k *check) *baseCheck {
	b := &baseCheck{
		k: k, bySource: make(map[fragment.LogID][]*fsm.Log),
		starts: make(map[fragment.LogID]fragment.LSN), intact: make(map[fragment.LogID]time.Time),
	}
	if k.Rows == nil {
		return b
	}
	k.View(func(m *fsm.State) {
		for stored := range m.Logs(fsm.BasePrefix) {
			if user := userOf(m, stored.ID); user != nil {
				b.all = append(b.all, user)
				b.starts[stored.ID] = startOf(m, stored.ID)
			}
		}
	})
	b.seen = make(map[fragment.LogID]seenBase)
	for id, was := range c.seenBases {
		if time.Since(was.used) < youngBase {
			b.seen[id] = was
		}
	}
	c.seenBases = b.seen
	for _, user := range b.all {
		b.seen[user.Base.Log] = seenBase{origin: originOf(user), used: time.Now()}
		for _, id := range sourcesOf(user) {
			b.bySource[id] = append(b.bySource[id], user)
		}
		if read, ok := c.intactBases[user.Base.Log]; ok {
			b.intact[user.Base.Log] = read
		}
	}
	c.intactBases = b.intact
	return b
}

// userOf returns a log that has a base, maybe in the trash; nil if there is none.
func userOf(m *fsm.State, base fragment.LogID) *fsm.Log {
	user := m.BaseUser(base)
	if user == nil {
		_, user = trash.Keeper(m, base)
	}
	if user == nil || user.Base.ID() != base {
		return nil
	}
	return user
}

// startOf returns the first LSN that any user of a base needs. Forks and the trash share a base, and each has its own trim point.
func startOf(m *fsm.State, base fragment.LogID) fragment.LSN {
	start := fsm.NoEnd
	for user := range m.BaseUsers(base) {
		start = min(start, user.Base.Start)
	}
	for item, partition := range m.TrashSharing(base) {
		if b := item.Logs[partition].Base; b.ID() == base {
			start = min(start, b.Start)
		}
	}
	return start
}

// sourcesOf returns the logs that have stored a log's entries.
func sourcesOf(l *fsm.Log) []fragment.LogID {
	ids := []fragment.LogID{l.ID}
	if l.Fork != nil {
		for _, a := range l.Fork.Ancestors {
			ids = append(ids, a.Log)
		}
	}
	return ids
}

// check reads the bases that may have replaced entries of a dead fragment or pack.
func (b *baseCheck) check(ctx context.Context, key string, start []byte) error {
	if len(b.all) == 0 {
		return nil
	}
	d, err := b.readDirectory(ctx, key, start)
	return b.checkDirectory(ctx, d, err)
}

// checkDirectory is check for the result of a read of the dead object's directory.
func (b *baseCheck) checkDirectory(ctx context.Context, d *fragment.Directory, err error) error {
	if errs.Damaged(err) { // its batches may still be intact
		return b.checkSuccessors(ctx, func(*fsm.Log) bool { return true })
	}
	if err != nil {
		return err
	}
	for _, s := range d.Slices {
		for _, user := range b.bySource[s.Log] {
			if s.First < user.Base.To && s.End() > b.starts[user.Base.Log] {
				if err := b.checkLog(ctx, user); err != nil {
					return err
				}
			}
		}
		if _, exists := b.k.state.Log(s.Log); exists {
			continue
		}
		mayFollow := func(user *fsm.Log) bool { return b.mayFollow(user, s.Log) }
		if err := b.k.once(deletedLog(s.Log), func() error { return b.checkSuccessors(ctx, mayFollow) }); err != nil {
			return err
		}
	}
	return nil
}

// mayFollow reports whether the base of a log may have replaced a deleted log. Unless a sweep has seen that log as
// a base, only its id tells.
func (b *baseCheck) mayFollow(user *fsm.Log, deleted fragment.LogID) bool {
	if was, is := b.seen[deleted].origin, originOf(user); was != 0 && is != 0 && was != is {
		return false
	}
	return slices.Min(sourcesOf(user)) < deleted && deleted < user.Base.Log
}

// originOf returns the log that l is, or descends from by forks; 0 if l has forgotten it.
func originOf(l *fsm.Log) fragment.LogID {
	if ids := sourcesOf(l); len(ids) <= fsm.AncestorsMax {
		return slices.Min(ids)
	}
	return 0
}

// seenBase is what a collector remembers of a base, until youngBase after its last use.
type seenBase struct {
	origin fragment.LogID // of its users
	used   time.Time
}

// deletedLog is a subject of check.once, beside the ids of bases.
type deletedLog fragment.LogID

// checkSuccessors reads the chosen bases, but an old one only once.
func (b *baseCheck) checkSuccessors(ctx context.Context, chosen func(user *fsm.Log) bool) error {
	for _, user := range b.all {
		old := time.Since(time.UnixMicro(int64(user.Base.Time))) > youngBase
		if !chosen(user) || old && !b.lastRead(user.Base.Log).IsZero() {
			continue
		}
		if err := b.checkLog(ctx, user); err != nil {
			return err
		}
	}
	return nil
}

func (b *baseCheck) lastRead(base fragment.LogID) time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.intact[base]
}

func (b *baseCheck) allRead() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.intact) == len(b.all)
}

// checkLog reads the base of a log or, if a cleaning has replaced that, the next one.
func (b *baseCheck) checkLog(ctx context.Context, user *fsm.Log) error {
	for attempt := 1; ; attempt++ {
		base := user.Base
		err := b.k.once(base.Log, func() error { return b.checkBase(ctx, base) })
		if err == nil {
			return nil
		}
		if err := b.k.confirm(ctx, base.Log); err != nil {
			return err
		}
		var inUse bool
		var now *fsm.Log
		b.k.View(func(m *fsm.State) {
			inUse = m.InUse(base.Log)
			now, _ = m.Log(user.ID)
		})
		switch {
		case inUse:
			return fmt.Errorf("the cleaned part of log %q: %w", user.Name, err)
		case now == nil || now.Base == nil:
			return nil
		case attempt == checkAttempts:
			return fmt.Errorf("log %q is cleaned faster than its base can be read", user.Name)
		}
		user = now
	}
}

// checkBase reads a base from the bucket. A reader of its log could get it from a cache.
func (b *baseCheck) checkBase(ctx context.Context, base *fragment.Base) error {
	began := time.Now()
	if began.Sub(b.lastRead(base.Log)) < time.Duration(base.Bytes/rereadBytesPerSec)*time.Second {
		return nil
	}
	if err := b.k.chains.Acquire(ctx, 1); err != nil {
		return err
	}
	defer b.k.chains.Release(1)
	for from := fragment.LSN(1); from < base.Tail; {
		next, err := b.checkRows(ctx, base.Log, from)
		if errs.Damaged(err) { // a compaction may have moved them
			next, err = b.checkRows(ctx, base.Log, from)
		}
		if err != nil {
			return err
		}
		from = next
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.intact[base.Log] = began
	return nil
}

// checkRows reads some slices of a base's log, and returns the LSN after them.
func (b *baseCheck) checkRows(ctx context.Context, log fragment.LogID, from fragment.LSN) (next fragment.LSN, _ error) {
	rows, err := b.k.Rows(ctx, log, from, rowsAtOnce)
	var l *fsm.Log
	b.k.View(func(m *fsm.State) { l, _ = m.Log(log) })
	var x fsm.Extent
	var found, anyAccepted bool
	if l != nil {
		x, found = l.ExtentAt(from) // all rows have the same attachment
		b.k.latest(func(m *fsm.State) { anyAccepted = len(fsm.AcceptedLosses(m, l)) > 0 })
	}
	if err != nil {
		return 0, blame(fragment.IndexPrefix(x.Epoch), err)
	}
	if len(rows) == 0 && anyAccepted { // the log ends with that loss
		return fsm.NoEnd, nil
	}
	if len(rows) == 0 || !found {
		return 0, blame(fragment.ChainPrefix(x.Epoch), lostPieces(log, from))
	}
	var all []slice
	for _, row := range rows {
		s := slice{x.Epoch, chainmeta.Row{Log: log, Attachment: x.Attachment, Row: row}}
		if !row.Lost {
			all = append(all, s)
			continue
		}
		var givenUp bool
		b.k.latest(func(m *fsm.State) { givenUp = b.k.givenUp(m, s) })
		if !givenUp {
			return 0, blame(s.key(), lostPieces(log, row.First))
		}
	}
	return rows[len(rows)-1].End(), b.k.checkSlices(ctx, all)
}

func lostPieces(base fragment.LogID, from fragment.LSN) error {
	return fmt.Errorf("LSN %d of its base, log %d: %w", from, base, fs.ErrNotExist)
}

func (b *baseCheck) readDirectory(ctx context.Context, key string, start []byte) (*fragment.Directory, error) {
	head, err := fragment.DecodeHead(start)
	if err != nil {
		return nil, err
	}
	offset, length := head.Directory()
	if offset+length <= len(start) {
		return fragment.DecodeDirectory(head, start, start[offset:offset+length])
	}
	tail, _, err := b.k.store.ReadRange(ctx, key, int64(offset), int64(length))
	if err != nil {
		return nil, errs.Object("read", key, err)
	}
	return fragment.DecodeDirectory(head, start, tail)
}
