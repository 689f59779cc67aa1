package offline

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// indexChecks compares a chain's index objects with the chain while it is walked.
type indexChecks struct {
	cc      *chainCheck
	waiting []indexKey // sorted by start
	active  []*indexCheck
	broken  bool            // one could not be read
	read    map[string]bool // keys
}

// indexCheck is the check of one index in progress.
type indexCheck struct {
	key  indexKey
	x    *fragment.Index
	rows map[fragment.Attachment]*indexRows
	bad  bool // it was reported
}

type indexRows struct {
	log  fragment.LogID
	rows []fragment.Row // the rows not matched yet
}

func newIndexChecks(cc *chainCheck) *indexChecks {
	// The ledger can check an index only if it sees all the objects that the index covers.
	done := func(k indexKey) bool { return k.from < cc.next }
	return &indexChecks{cc: cc, waiting: slices.DeleteFunc(slices.Clone(cc.c.indexes), done), read: make(map[string]bool)}
}

// begin reads the indexes that begin with object n, or before.
func (k *indexChecks) begin(ctx context.Context, n uint64) error {
	for len(k.waiting) > 0 && k.waiting[0].from <= n {
		key := k.waiting[0]
		k.waiting = k.waiting[1:]
		x, size, err := readIndex(ctx, k.cc.store, k.cc.segment(k.cc.c.epoch), key)
		k.read[key.key] = true
		if err := k.parts(ctx, x); err != nil {
			return err
		}
		if err != nil {
			if err := k.unreadable(ctx, key.key, err); err != nil {
				return err
			}
			k.cc.count(size)
			continue
		}
		k.cc.count(size)
		c := &indexCheck{key: key, x: x.Index, rows: make(map[fragment.Attachment]*indexRows)}
		for _, l := range x.Logs {
			c.rows[l.Attachment] = &indexRows{l.Log, l.Rows}
		}
		if key.from == key.to { // the chain was cut up to its end
			k.end(c)
			continue
		}
		k.active = append(k.active, c)
	}
	return nil
}

// parts reports the copies of an index's parts that cannot be read.
func (k *indexChecks) parts(ctx context.Context, x storedIndex) error {
	problems, err := k.cc.partChecks().check(ctx, x.root)
	for _, p := range problems {
		k.cc.problem(p)
	}
	return err
}

// unreadable reports an index that could not be read, unless the store or a collection is the cause.
func (k *indexChecks) unreadable(ctx context.Context, key string, err error) error {
	if !errs.Damaged(err) && !isNewer(err) {
		return err
	}
	if err := k.cc.checkFresh(ctx); err != nil {
		return err
	}
	k.broken = true
	k.cc.verifier.object(key, err)
	return nil
}

// named reads the indexes that the metadata name and that the walk has not read. It returns
// the seal's, if that is one of them.
func (k *indexChecks) named(ctx context.Context) (final *fragment.Index, err error) {
	c := k.cc.c
	if c.meta == nil {
		return nil, nil
	}
	for _, cut := range append(slices.Clip(c.meta.Cuts), fragment.Cut{Index: c.meta.Seal.Index}) {
		if final = nil; cut.Index.Key == "" || cut.Compacted() || k.read[cut.Index.Key] {
			continue
		}
		x, err := namedIndex(ctx, k.cc.store, k.cc.segment(c.epoch), cut.Index)
		if err := k.parts(ctx, x); err != nil {
			return nil, err
		}
		if err == nil {
			final = x.Index
			k.cc.count(int64(cut.Index.Size))
		} else if err := k.unreadable(ctx, cut.Index.Key, err); err != nil {
			return nil, err
		}
	}
	return final, nil
}

// object compares the next object of the chain with the indexes that cover it.
func (k *indexChecks) object(x *segment.Scanned) {
	kept := k.active[:0]
	reported := make(map[fragment.Attachment]bool)
	for _, c := range k.active {
		if x.Directory != nil && x.N < c.key.to {
			c.slices(k.cc, x, reported)
		}
		if x.N+1 >= c.key.to {
			k.end(c)
			continue
		}
		kept = append(kept, c)
	}
	clear(k.active[len(kept):])
	k.active = kept
}

// errGivenUp is why the entries of an intact fragment are lost to readers.
var errGivenUp = errors.New("the index was made while this fragment was lost, so nodes do not read it")

// slices compares the rows of an index with the slices of an object. reported has the attachments whose slice an
// earlier index has given up.
func (c *indexCheck) slices(cc *chainCheck, x *segment.Scanned, reported map[fragment.Attachment]bool) {
	for _, s := range x.Directory.Slices {
		r := c.rows[s.Attachment]
		known := r != nil && r.log == s.Log
		if known {
			r.skipLost(cc, x.N)
		}
		switch {
		case known && len(r.rows) > 0 && r.rows[0] == s.Row(fragment.ObjectID{N: x.N}):
			r.rows = r.rows[1:]
		case c.hasGivenUp(s):
			if st := cc.g.stay(s.Log, s.Attachment); st != nil && !reported[s.Attachment] {
				reported[s.Attachment] = true
				cc.lost(st, s.First, s.End(), []*loss{{count: 1, key: x.Key, err: errGivenUp}})
			}
		case known:
			c.mismatch(cc, fmt.Sprintf("says otherwise where the entries of log %d in %s are", s.Log, x.Key))
		default:
			c.mismatch(cc, fmt.Sprintf("does not know the entries of log %d in %s", s.Log, x.Key))
		}
	}
}

// hasGivenUp reports whether the index has a lost row in the place of a slice, or ends the log before it.
func (c *indexCheck) hasGivenUp(s fragment.Slice) bool {
	if end, ok := c.x.State(s.Log); ok && end.Attachment == s.Attachment && end.End <= s.First {
		return true
	}
	return slices.ContainsFunc(c.x.Find(s.Log, s.Attachment), func(row fragment.Row) bool {
		return row.Lost && row.First < s.End() && s.First < row.End()
	})
}

// lastLostRows reports the lost rows that the ledger has not reached. The LSNs that a sealer has skipped stay lost when
// the fragments are put back.
func (c *indexCheck) lastLostRows(cc *chainCheck) {
	for _, l := range c.x.Logs {
		st := cc.g.stays[l.Attachment]
		for _, row := range l.Rows {
			if row.Lost && st != nil && st.log == l.Log && row.First <= st.next && st.next < row.End() && st.within(row.End()) {
				cc.lostRow(st, row)
				st.next = row.End()
			}
		}
	}
}

// skipLost leaves out the rows of objects before n that can't be read.
func (r *indexRows) skipLost(cc *chainCheck, n uint64) {
	for len(r.rows) > 0 && (r.rows[0].Lost || r.rows[0].N < n && cc.g.damaged(r.rows[0].N)) {
		r.rows = r.rows[1:]
	}
}

// end compares the states at the end of an index with the ledger. If objects were lost before, the states determine the
// lost ranges.
func (k *indexChecks) end(c *indexCheck) {
	cc := k.cc
	if len(cc.g.losses) > 0 {
		cc.g.advanceStates(c.x)
		cc.g.settle(0)
	}
	cc.noteDamagedRows(c.x)
	c.lastLostRows(cc)
	for _, r := range c.rows {
		if r.skipLost(cc, c.key.to); len(r.rows) > 0 {
			c.mismatch(cc, fmt.Sprintf("knows entries [%d, %d) of log %d in object %d, which are not there", r.rows[0].First, r.rows[0].End(), r.log, r.rows[0].N))
		}
	}
	positions := make(map[fragment.LogID]*position)
	for _, st := range cc.g.stays {
		if have := positions[st.log]; st.attached && (have == nil || have.attachment < st.attachment) {
			positions[st.log] = st
		}
	}
	for _, s := range c.x.States {
		st := positions[s.Log]
		if st != nil && st.attachment == s.Attachment && st.next == s.End {
			delete(positions, s.Log)
			continue
		}
		delete(positions, s.Log)
		if st == nil && len(cc.g.all) > 0 {
			continue // its attach record is lost
		}
		have := "the chain does not have it"
		if st != nil {
			have = fmt.Sprintf("in the chain it is at %d under attachment %d", st.next, st.attachment)
		}
		c.mismatch(cc, fmt.Sprintf("says that log %d is at LSN %d under attachment %d; %s", s.Log, s.End, s.Attachment, have))
	}
	for _, st := range positions {
		c.mismatch(cc, fmt.Sprintf("does not record the position of log %d", st.log))
	}
}

func (c *indexCheck) mismatch(cc *chainCheck, detail string) {
	if !c.bad {
		c.bad = true
		cc.mismatch(c.key.key, detail)
	}
}

// finish completes the remaining checks at the end of the chain, and looks for missing indexes.
func (k *indexChecks) finish(ctx context.Context) error {
	cc, c := k.cc, k.cc.c
	if err := k.begin(ctx, c.end); err != nil {
		return err
	}
	final, err := k.named(ctx)
	if err != nil {
		return err
	}
	now, _, err := listIndexes(ctx, cc.store, c.epoch) // more may have come
	if err != nil {
		return err
	}
	// The end of the chain and the listing count only with fresh metadata.
	if err := cc.checkFresh(ctx); err != nil {
		return err
	}
	cc.atEnd, cc.at = true, fragment.ChainKey(c.epoch, c.end)
	if final != nil {
		cc.noteDamagedRows(final)
	}
	if final != nil && len(cc.g.losses) > 0 {
		cc.g.advanceStates(final)
		cc.g.settle(0)
	}
	for _, x := range k.active {
		if x.key.to > c.end {
			x.mismatch(cc, fmt.Sprintf("speaks of objects up to %d, the chain ends at %d", x.key.to, c.end))
		}
		k.end(x)
	}
	k.active = nil
	for _, key := range k.waiting {
		x := &indexCheck{key: key}
		x.mismatch(cc, fmt.Sprintf("speaks of objects from %d on, the chain ends at %d", key.from, c.end))
	}
	if k.broken {
		return nil // an unreadable index may be the one that seems to be missing
	}
	now = c.inUse(slices.DeleteFunc(now, func(key indexKey) bool { return key.from < c.start }))
	ends := map[uint64]bool{max(c.start, 1): true}
	for _, key := range now {
		ends[key.to] = true
	}
	for _, key := range now {
		if !ends[key.from] {
			ends[key.from] = true
			cc.problem(Problem{Kind: KindMissing, Object: fragment.IndexPrefix(c.epoch), Detail: fmt.Sprintf(
				"no index ends with object %d, where %s begins", key.from, key.key)})
		}
	}
	if next := cc.successor(c); c.sealed && next != nil && !ends[c.end] {
		cc.problem(Problem{Kind: KindMissing, Object: fragment.IndexPrefix(c.epoch), Detail: fmt.Sprintf(
			"no index ends with the seal, object %d, though %s went on with chain %d", c.end, c.opening.Node, uint64(next.epoch))})
	}
	return nil
}
