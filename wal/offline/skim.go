package offline

import (
	"context"
	"iter"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// A summary is an index, or the sum in every 64th fragment. It says what the directories of its objects say, except for
// the attach records. Open uses summaries in place of directories as far as it sees no damage, and leaves the rest of
// the chain to the scan that Verify uses. A read finds the damage in the objects that were skipped.

// indexedMin is how many objects an index must cover to be worth its own requests.
const indexedMin = 8

// summaries says where the summaries of a chain are, from its listing alone.
type summaries struct {
	indexes []indexKey
	end     uint64 // of the objects that are listed without a hole, or the seal
}

// summariesFrom returns the summaries that lead on from object n.
func (c *chain) summariesFrom(n uint64) summaries {
	end := n
	for _, run := range c.listed.Runs {
		if run.From <= n && n < run.To {
			end = run.To
		}
	}
	if seal := c.sealAt(); seal > 0 {
		end = min(end, seal)
	}
	return summaries{indexes: c.indexes, end: end}
}

// sumOf returns the position of the sum that covers object n; false if the chain ends before it.
func (s summaries) sumOf(n uint64) (uint64, bool) {
	at := (n + fragment.SumEvery - 1) / fragment.SumEvery * fragment.SumEvery
	return at, at < s.end
}

// indexOf returns the index that covers object n and reaches furthest; false if none reaches further than the sum.
func (s summaries) indexOf(n uint64) (best indexKey, found bool) {
	least := n + indexedMin
	if at, hasSum := s.sumOf(n); hasSum {
		least = max(least, at+2)
	}
	for _, k := range s.indexes {
		if k.from <= n && least <= k.to && k.to <= s.end {
			best, found = k, true
			least = k.to
		}
	}
	return best, found
}

// skimKeys yields the keys that a survey of an intact chain reads from object n on, apart from attach records.
func (c *chain) skimKeys(n uint64) iter.Seq[string] {
	return func(yield func(string) bool) {
		var keys []string
		for s := c.summariesFrom(n); ; {
			if k, found := s.indexOf(n); found {
				keys = append(keys, k.key)
				n = k.to
			} else if at, found := s.sumOf(n); found {
				keys = append(keys, fragment.ChainKey(c.epoch, at))
				n = at + 1
			} else {
				break
			}
		}
		for _, key := range append(keys, fragment.ChainKey(c.epoch, 0)) {
			if !yield(key) {
				return
			}
		}
		for _, run := range c.listed.Runs {
			for at := max(run.From, n); at < run.To; at++ {
				if !yield(fragment.ChainKey(c.epoch, at)) {
					return
				}
			}
		}
	}
}

// skimmer advances a survey through summaries.
type skimmer struct {
	*surveyor
	summaries
	bucket *Bucket
	next   uint64 // the ledger has all objects before this one

	indexKey string          // of the index that was read last
	index    *fragment.Index // nil if that cannot be read
	window   uint64          // of the chain's writer; 0 until it is needed

	records  map[fragment.Attachment]*fragment.Attached // of the fragments in searched
	searched map[uint64]bool
}

// skim adds the objects from n on to the ledger, as far as summaries reach and all that it reads is intact. It returns
// the first object that it has left out. Errors: the store's.
func (s *surveyor) skim(ctx context.Context, b *Bucket, n uint64) (uint64, error) {
	k := &skimmer{
		surveyor: s, summaries: s.chain.summariesFrom(n), bucket: b, next: n,
		records: make(map[fragment.Attachment]*fragment.Attached), searched: make(map[uint64]bool),
	}
	for {
		if advanced, err := k.step(ctx); !advanced || err != nil {
			return k.next, err
		}
	}
}

// step takes an index, or else a sum, or else the directories up to that sum. An index that is refused is tried again
// in the next step, because the reason may lie in the objects that this step passes.
func (k *skimmer) step(ctx context.Context) (advanced bool, _ error) {
	if key, found := k.indexOf(k.next); found {
		if taken, err := k.takeIndex(ctx, key); taken || err != nil {
			return taken, err
		}
	}
	at, found := k.sumOf(k.next)
	if !found {
		return false, nil
	}
	if taken, err := k.takeSum(ctx, at); taken || err != nil {
		return taken, err
	}
	return k.takeDirectories(ctx, at+1)
}

func (k *skimmer) takeIndex(ctx context.Context, key indexKey) (bool, error) {
	if k.indexKey != key.key {
		k.indexKey = key.key
		stored, _, err := indexstore.OpenKey(ctx, k.bucket.store, checked.Parse(k.bucket.cluster, key.key))
		k.index = nil
		if err == nil {
			k.index, err = stored.Read(ctx, k.bucket.store) // only the state parts have the transactions
		}
		if checked.VerdictOf(err) == checked.Unanswered {
			return false, err
		}
	}
	return k.take(ctx, k.index)
}

func (k *skimmer) takeSum(ctx context.Context, at uint64) (bool, error) {
	x, err := k.read(ctx, at)
	if err != nil || !isIntactFragment(x) {
		return false, err
	}
	if sure, err := k.precedesSeal(ctx, x); !sure || err != nil {
		return false, err
	}
	k.noteRecords(x)
	return k.take(ctx, x.Directory.Index)
}

// precedesSeal reports whether no seal can be before a fragment. A writer that has lost its chain may still create a
// window of fragments after the seal, and their sum covers objects that it never stored.
func (k *skimmer) precedesSeal(ctx context.Context, x *segment.Scanned) (bool, error) {
	if x.N-1 <= max(x.Head.Durable, k.chain.durable()) {
		return true, nil
	}
	if k.window == 0 {
		opening, err := k.read(ctx, 0)
		if err != nil || opening.Directory == nil || opening.Directory.Opening == nil {
			return false, err
		}
		k.window = max(1, uint64(opening.Directory.Opening.Window))
	}
	return x.N+k.window <= k.end, nil
}

// takeDirectories adds the objects before to, and reports whether all of them are intact fragments. It stops at any other.
func (k *skimmer) takeDirectories(ctx context.Context, to uint64) (bool, error) {
	for x, err := range segment.ScanRange(ctx, k.bucket.store, k.bucket.segment(k.chain.epoch), k.next, to, segment.ScanOptions{}) {
		if err != nil || !isIntactFragment(x) {
			return false, err
		}
		if err := k.add(ctx, k.bucket, x); err != nil {
			return false, err
		}
		k.next++
	}
	return true, nil
}

func (k *skimmer) read(ctx context.Context, n uint64) (x *segment.Scanned, err error) {
	for x, err = range segment.ScanRange(ctx, k.bucket.store, k.bucket.segment(k.chain.epoch), n, n+1, segment.ScanOptions{}) {
		break
	}
	return x, err
}

func isIntactFragment(x *segment.Scanned) bool {
	return x.Damage == nil && x.Kind == fragment.KindFragment
}

// take adds what a summary has from k.next on, unless the directories would tell more. x may be nil.
func (k *skimmer) take(ctx context.Context, x *fragment.Index) (bool, error) {
	if x == nil || x.From > k.next || x.To <= k.next || !k.isComplete(x) {
		return false, nil
	}
	if found, err := k.findRecords(ctx, x); !found || err != nil {
		return false, err
	}
	g := k.ledger
	for _, l := range x.Logs {
		for _, row := range k.newRows(l.Rows) {
			st := k.enter(l.Log, l.Attachment)
			g.advanceTo(st, row.First, row.N-1)
			k.touch(st, row.N, row.First, row.TimeMin)
			st.next, st.last = max(st.next, row.End()), row.N
		}
	}
	for _, state := range x.States {
		k.enter(state.Log, state.Attachment)
	}
	g.advanceStates(x)
	k.next = x.To
	k.skipped = true
	return true, nil
}

// newRows returns the rows that the ledger lacks.
func (k *skimmer) newRows(rows []fragment.Row) []fragment.Row {
	for len(rows) > 0 && rows[0].N < k.next {
		rows = rows[1:]
	}
	return rows
}

// isComplete reports whether a summary continues the ledger, and has a fragment for every LSN. An index that was
// made after a loss does not.
func (k *skimmer) isComplete(x *fragment.Index) bool {
	ends := make(map[fragment.Attachment]fragment.LSN)
	continues := func(log fragment.LogID, a fragment.Attachment, from, to fragment.LSN) bool {
		end, known := ends[a]
		ends[a] = to
		st := k.ledger.stays[a]
		switch {
		case st != nil && st.log != log:
			return false
		case known:
			return from == end
		}
		return st == nil || from == st.next
	}
	for _, l := range x.Logs {
		for _, row := range k.newRows(l.Rows) {
			if row.Lost || !row.Job.IsZero() || !continues(l.Log, l.Attachment, row.First, row.End()) {
				return false
			}
		}
	}
	return !slices.ContainsFunc(x.States, func(s fragment.LogState) bool { return !continues(s.Log, s.Attachment, s.End, s.End) })
}

// lacksRecord reports whether an attachment is new to the ledger and to the metadata, and its attach record has not
// been found. Only that record has the log's name and settings.
func (k *skimmer) lacksRecord(log fragment.LogID, a fragment.Attachment) bool {
	isNew := a > k.meta.highestAttachment || log > k.meta.highestLog
	return isNew && k.ledger.stays[a] == nil && k.records[a] == nil
}

// findRecords looks for the attach records that a summary needs, and reports whether it has found all. A log is
// attached for an append, so the record is mostly in the fragment of its first slice, or in the one before.
func (k *skimmer) findRecords(ctx context.Context, x *fragment.Index) (bool, error) {
	for _, s := range x.States {
		if k.lacksRecord(s.Log, s.Attachment) && len(k.newRows(x.Find(s.Log, s.Attachment))) == 0 {
			return false, nil
		}
	}
	for back := uint64(0); ; back++ {
		var candidates []fragment.ObjectID
		for _, l := range x.Logs {
			rows := k.newRows(l.Rows)
			if len(rows) == 0 || !k.lacksRecord(l.Log, l.Attachment) {
				continue
			}
			n := rows[0].N - back
			if back > 1 || n < k.next {
				return false, nil
			}
			candidates = append(candidates, fragment.ObjectID{N: n})
		}
		if len(candidates) == 0 {
			return true, nil
		}
		if err := k.search(ctx, candidates); err != nil {
			return false, err
		}
	}
}

// search notes the attach records of some fragments. It reads each fragment once.
func (k *skimmer) search(ctx context.Context, candidates []fragment.ObjectID) error {
	var unread []fragment.ObjectID
	for _, id := range candidates {
		if !k.searched[id.N] {
			k.searched[id.N] = true
			unread = append(unread, id)
		}
	}
	for x, err := range segment.ScanObjects(ctx, k.bucket.store, k.bucket.segment(k.chain.epoch), unread, segment.ScanOptions{}) {
		if err != nil {
			return err
		}
		if isIntactFragment(x) {
			k.noteRecords(x)
		}
	}
	return nil
}

func (k *skimmer) noteRecords(x *segment.Scanned) {
	k.searched[x.N] = true
	for i, a := range x.Directory.Attached {
		k.records[a.Attachment] = &x.Directory.Attached[i]
	}
}

// enter returns the position of an attachment in a summary. A new one begins as its attach record says.
func (k *skimmer) enter(log fragment.LogID, a fragment.Attachment) *position {
	if st := k.ledger.stays[a]; st != nil {
		return st
	}
	st := k.ledger.stay(log, a)
	st.attached = true
	if record := k.records[a]; record != nil {
		st.next = record.First
		k.place(st).describe(record)
	}
	return st
}

// mayLackFork reports whether a log that the metadata do not know begins late, and nothing says why. Only the first
// attach record of a fork says that it is one, and a summary leaves out an empty attachment that another has followed.
func (l *Log) mayLackFork() bool {
	first := fragment.LSN(1)
	if l.Import != nil {
		first = l.Import.First
	}
	return l.Metadata == nil && l.Fork == nil && l.Extents[0].From > first
}
