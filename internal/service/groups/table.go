package groups

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/service/shardlog"
)

// table is the groups of a shard, as of an LSN of its log.
type table struct {
	shardlog.Progress
	term    uint64
	groups  map[string]*stored
	pending map[int64]pending // by producer

	accounts accounts
	dropped  time.Time // when Drop last ran

	// Of the round, until it is stored.
	changed        map[string]*change
	changedPending []pending
	undo           []func()
}

// stored is one group of a table.
type stored struct {
	serial     uint64          // see identity
	used       fragment.Micros // at its last commit or rebalance
	token      string          // that it counts against; empty: none
	generation *Generation
	offsets    map[fragment.LogID]Offset
	bytes      int // of the offsets
	members    int // the size of generation
}

// change says which parts of a group the round's entry must have.
type change struct {
	drop   bool
	before *Generation // that the round has replaced; nil: none
	logs   map[fragment.LogID]bool
}

func newTable() *table {
	return &table{groups: map[string]*stored{}, pending: map[int64]pending{}, changed: map[string]*change{}, accounts: newAccounts()}
}

func now() fragment.Micros { return fragment.Micros(time.Now().UnixMicro()) }

// usage is zero for nil.
func (g *stored) usage(name string) usage {
	if g == nil {
		return usage{}
	}
	return usage{groupBytes + len(name) + g.bytes, g.members}
}

func (o Offset) size() int {
	if o.Log == 0 {
		return 0
	}
	return offsetBytes + len(o.Metadata)
}

func (m *Member) size() int {
	n := memberBytes + len(m.ID) + len(m.Instance) + len(m.Client) + len(m.Host) + len(m.Assignment)
	for _, p := range m.Protocols {
		n += protocolBytes + len(p.Name) + len(p.Metadata)
	}
	if c := m.Consumer; c != nil {
		// A target also pays for the member that holds it, so a step towards it needs no room.
		n += consumerBytes + len(c.Rack) + len(c.Assignor) + len(c.Pattern) + 2*partitionBytes*len(c.Target)
		for _, names := range [][]string{c.Topics, c.Matched} {
			for _, name := range names {
				n += topicBytes + len(name)
			}
		}
	}
	return n
}

func (g *Generation) size() int {
	n := len(g.ProtocolType) + len(g.Protocol) + len(g.Leader)
	beyond := 0 // partitions that are held, less those in targets
	for i := range g.Members {
		n += g.Members[i].size()
		if c := g.Members[i].Consumer; c != nil {
			beyond += len(c.Assigned) + len(c.Revoking) - len(c.Target)
		}
	}
	return n + partitionBytes*max(beyond, 0)
}

// since returns an incremental generation with only the members that differ from those of an
// earlier one, and the ids of those that have left.
func (g *Generation) since(before *Generation) (part *Generation, left []string) {
	old := make(map[string]*Consumer, len(before.Members))
	for _, m := range before.Members {
		old[m.ID] = m.Consumer
	}
	part = new(*g)
	part.Members = filter(g.Members, func(m Member) bool {
		defer delete(old, m.ID)
		return old[m.ID] != m.Consumer
	})
	return part, slices.Collect(maps.Keys(old))
}

// with reverses since. g is classic only if entries were lost.
func (g *Generation) with(part *Generation, left []string) *Generation {
	gone := map[string]bool{}
	for _, id := range left {
		gone[id] = true
	}
	for _, m := range part.Members {
		gone[m.ID] = true
	}
	next := *part
	next.Members = append(filter(g.Members, func(m Member) bool { return g.Incremental && !gone[m.ID] }), part.Members...)
	slices.SortFunc(next.Members, byID)
	return &next
}

func byID(a, b Member) int { return cmp.Compare(a.ID, b.ID) }

// put replaces a whole group; nil removes it.
func (t *table) put(name string, g *stored) {
	count := func(g *stored, sign int) {
		if g != nil {
			t.accounts.add(g.token, g.usage(name).times(sign))
		}
	}
	count(t.groups[name], -1)
	count(g, 1)
	t.groups[name] = g
	if g == nil {
		delete(t.groups, name)
	}
}

// putOffset replaces the offset in a log; the zero Offset removes it.
func (t *table) putOffset(g *stored, log fragment.LogID, o Offset) {
	more := o.size() - g.offsets[log].size()
	g.bytes += more
	t.accounts.add(g.token, usage{offsets: more})
	g.offsets[log] = o
	if o.Log == 0 {
		delete(g.offsets, log)
	}
}

func (t *table) putGeneration(g *stored, next *Generation) {
	size := next.size()
	t.accounts.add(g.token, usage{members: size - g.members})
	g.generation, g.members = next, size
}

func (t *table) putToken(name, token string) {
	g := t.groups[name]
	t.put(name, nil)
	g.token = token
	t.put(name, g)
}

func newStored() *stored {
	return &stored{generation: &Generation{}, offsets: map[fragment.LogID]Offset{}}
}

// Term implements shardlog.TermTable.
func (t *table) Term() uint64 { return t.term }

// The methods from here to Changes make changes that the round stores or undoes.

// SetTerm implements shardlog.TermTable.
func (t *table) SetTerm(term uint64) {
	old := t.term
	t.term = term
	t.undo = append(t.undo, func() { t.term = old })
}

// touch gives a group a record in the round's entry.
func (t *table) touch(name string) *change {
	if t.changed[name] == nil {
		t.changed[name] = &change{logs: map[fragment.LogID]bool{}}
	}
	return t.changed[name]
}

// use creates a group if need be, and restarts its retention.
func (t *table) use(name string) *stored {
	t.touch(name)
	g := t.groups[name]
	if g == nil {
		g = newStored()
		t.put(name, g)
		t.undo = append(t.undo, func() { t.put(name, nil) })
	}
	old := g.used
	g.used = now()
	t.undo = append(t.undo, func() { g.used = old })
	return g
}

// setToken must follow use.
func (t *table) setToken(name, token string) {
	if old := t.groups[name].token; old != token {
		t.putToken(name, token)
		t.undo = append(t.undo, func() { t.putToken(name, old) })
	}
}

// setOffset is for a group that exists.
func (t *table) setOffset(name string, log fragment.LogID, o Offset) {
	g := t.groups[name]
	old := g.offsets[log]
	t.putOffset(g, log, o)
	t.touch(name).logs[log] = true
	t.undo = append(t.undo, func() { t.putOffset(g, log, old) })
}

func (t *table) setGeneration(name string, next *Generation) {
	g := t.use(name)
	old := g.generation
	t.putGeneration(g, next)
	c := t.changed[name]
	c.before = cmp.Or(c.before, old)
	t.undo = append(t.undo, func() { t.putGeneration(g, old) })
}

func (t *table) remove(name string) {
	old := t.groups[name]
	t.put(name, nil)
	t.changed[name] = &change{drop: true, logs: map[fragment.LogID]bool{}}
	t.undo = append(t.undo, func() { t.put(name, old) })
}

// Changes implements shardlog.Table.
func (t *table) Changes() int { return len(t.undo) }

// Settle implements shardlog.Table.
func (t *table) Settle(stored bool) {
	if !stored {
		for _, undo := range slices.Backward(t.undo) {
			undo()
		}
	}
	t.undo, t.changedPending = nil, nil
	clear(t.changed)
}

// Drop implements shardlog.Table.
func (t *table) Drop(deleted func(fragment.LogID) bool) {
	t.dropped = time.Now()
	gone := map[fragment.LogID]bool{}
	for _, g := range t.groups {
		before := len(g.offsets)
		for log := range g.offsets {
			if _, asked := gone[log]; !asked {
				gone[log] = deleted(log)
			}
			if gone[log] {
				t.putOffset(g, log, Offset{})
			}
		}
		if len(g.offsets) < before/2 { // a map never shrinks
			g.offsets = maps.Collect(maps.All(g.offsets))
		}
	}
}

// Pending implements shardlog.Table.
func (t *table) Pending() (_ []byte, base fragment.LSN) {
	e := t.delta()
	// With removals, the changes can be larger than the table.
	if data := e.encode(); !t.SnapshotDue() && len(data) <= shardBytesMax {
		return data, e.base
	}
	e.base = t.Tail()
	e.records = nil
	e.pending = slices.Collect(maps.Values(t.pending))
	for name, g := range t.groups {
		e.records = append(e.records, record{name: name, keep: true, used: g.used, token: g.token, generation: g.generation, offsets: slices.Collect(maps.Values(g.offsets))})
	}
	return e.encode(), e.base
}

func (t *table) delta() entry {
	e := entry{base: t.Base(), term: t.term, pending: t.changedPending}
	for name, c := range t.changed {
		e.records = append(e.records, c.record(name, t.groups[name]))
	}
	return e
}

func (c *change) record(name string, g *stored) record {
	r := record{name: name, drop: c.drop, keep: g != nil}
	if g == nil {
		return r
	}
	r.used = g.used
	r.token = g.token
	if c.before != nil {
		r.generation = g.generation
		r.partial = g.generation.Incremental && c.before.Incremental
	}
	if r.partial {
		r.generation, r.left = g.generation.since(c.before)
	}
	for log := range c.logs {
		if o, ok := g.offsets[log]; ok {
			r.offsets = append(r.offsets, o)
		} else {
			r.removed = append(r.removed, log)
		}
	}
	return r
}

// Replay implements shardlog.Table.
func (t *table) Replay(lsn fragment.LSN, data []byte) (fragment.LSN, error) {
	e, err := decodeEntry(data)
	if err != nil {
		return 0, err
	}
	t.term = e.term
	if e.base == lsn {
		clear(t.groups)
		clear(t.pending)
		t.accounts = newAccounts()
	}
	for _, r := range e.records {
		if r.drop {
			t.put(r.name, nil)
		}
		if !r.keep {
			continue
		}
		if t.groups[r.name] == nil {
			t.put(r.name, newStored())
		}
		g := t.groups[r.name]
		t.putToken(r.name, r.token)
		if r.partial {
			r.generation = g.generation.with(r.generation, r.left)
		}
		g.used = r.used
		if r.generation != nil {
			t.putGeneration(g, r.generation)
		}
		for _, o := range r.offsets {
			t.putOffset(g, o.Log, o)
		}
		for _, log := range r.removed {
			t.putOffset(g, log, Offset{})
		}
	}
	for _, p := range e.pending {
		t.putPending(p.Producer, p)
	}
	return e.base, nil
}

// Lost implements shardlog.Table. A coordinator has known of the lost entries, so it is fenced.
// Members of incremental groups must join again, because their partitions may have other owners.
func (t *table) Lost(uint64) {
	t.term = 0
	for _, g := range t.groups {
		if g.generation.Incremental {
			t.putGeneration(g, g.generation.emptied())
		}
	}
}

// emptied returns a next generation without members.
func (g *Generation) emptied() *Generation {
	return &Generation{Number: nextEpoch(g.Number), ProtocolType: g.ProtocolType, Incremental: g.Incremental}
}
