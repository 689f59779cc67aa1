package reindex

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/storage/indexstore"
	"github.com/wpd-io/wpd/segment"
)

// skippedLSNs is how many LSNs a log skips if nothing proves where it ends, as after a sealer's gap.
const skippedLSNs = 1 << 32

// stay is one attachment of a log.
type stay struct {
	log        fragment.LogID
	attachment fragment.Attachment
}

// builder makes a compacted index from the directories of objects. It holds the rows of that index.
type builder struct {
	Request
	store segment.Store
	x     *fragment.Index

	// The index has the LSNs between those of the cut before it and those of the fragments after it.
	before     *fragment.Index
	next       map[stay]fragment.LSN
	begunLater map[stay]bool

	rows   map[stay][]fragment.Row
	states map[fragment.LogID]fragment.LogState
}

// fromObjects returns the rows and ends of the last cut, and of the cuts right before it that have lost theirs too.
func fromObjects(ctx context.Context, store segment.Store, r Request) (*fragment.Index, error) {
	last := r.Cuts[len(r.Cuts)-1]
	b := &builder{
		Request: r, store: store, x: &fragment.Index{From: last.From, To: last.To, Compacted: true}, before: &fragment.Index{},
		next: make(map[stay]fragment.LSN), begunLater: make(map[stay]bool),
		rows: make(map[stay][]fragment.Row), states: make(map[fragment.LogID]fragment.LogState),
	}
	if err := b.readBefore(ctx); err != nil {
		return nil, err
	}
	if err := b.createSeal(ctx); err != nil {
		return nil, err
	}
	listed, err := segment.ListChainFrom(ctx, store, r.Chain.Epoch, b.x.From)
	if err != nil {
		return nil, err
	}
	if err := b.readAfter(ctx, listed); err != nil {
		return nil, err
	}
	if err := b.readRows(ctx, listed); err != nil {
		return nil, err
	}
	b.findEnds()
	b.skipUnproven()
	return b.index(), nil
}

func (b *builder) readBefore(ctx context.Context) error {
	for _, cut := range slices.Backward(b.Cuts[:len(b.Cuts)-1]) {
		x, _, err := indexstore.ReadRows(ctx, b.store, indexstore.Ref(cut.Index))
		if !errs.Damaged(err) {
			b.before = x
			return err
		}
		b.x.From = cut.From
	}
	return nil
}

// createSeal fixes which fragments follow the cut. That needs no states, so the sealer starts from an empty index.
func (b *builder) createSeal(ctx context.Context) error {
	o := indexstore.Encode(b.Chain.Cluster, b.Chain.Epoch, &fragment.Index{From: b.x.From, To: b.x.To})
	q := b.SealRequest
	q.Cuts = []segment.Cut{{From: b.x.From, To: b.x.To, Index: refOf(emptyIndexKey, o)}}
	return segment.CreateSeal(ctx, withEmptyIndex{b.store, slices.Concat(o.Parts...)}, q)
}

const emptyIndexKey = "empty index"

// withEmptyIndex is a store that also has one index, which is only read whole.
type withEmptyIndex struct {
	segment.Store
	index []byte
}

func (s withEmptyIndex) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if key == emptyIndexKey {
		return s.index, int64(len(s.index)), nil
	}
	return s.Store.ReadRange(ctx, key, offset, length)
}

// readAfter notes the first LSN of each attachment that the fragments after the cut know.
func (b *builder) readAfter(ctx context.Context, listed segment.Listing) error {
	for x, err := range segment.ScanChain(ctx, b.store, b.Chain, listed, segment.ScanOptions{From: b.x.To, Durable: b.Durable}) {
		if err != nil || x.Beyond {
			return err
		}
		if x.Directory == nil {
			continue
		}
		note := func(k stay, lsn fragment.LSN) { b.next[k] = cmp.Or(b.next[k], lsn) }
		if x.N == b.x.To { // it tells the ends of the cut's last fragment
			for _, e := range x.Directory.PrevEnds {
				note(stay{e.Log, e.Attachment}, e.LSN)
			}
		}
		for _, a := range x.Directory.Attached {
			b.begunLater[stay{a.Log, a.Attachment}] = true
		}
		for _, s := range x.Directory.Slices {
			note(stay{s.Log, s.Attachment}, s.First)
		}
		for _, s := range x.Directory.States {
			note(stay{s.Log, s.Attachment}, s.End)
		}
	}
	return nil
}

// readRows takes the slices of the objects that the cut may have had. Garbage that is not collected yet
// repeats some of them.
func (b *builder) readRows(ctx context.Context, listed segment.Listing) error {
	ids, err := b.candidates(ctx, listed)
	if err != nil {
		return err
	}
	i := 0
	for x, err := range segment.ScanObjects(ctx, b.store, b.Chain, ids, segment.ScanOptions{}) {
		if err != nil {
			return err
		}
		if x.Directory != nil {
			b.addObject(ids[i], x.Directory.Slices)
		}
		i++
	}
	return nil
}

// candidates returns the packs up to the cut's own job, and the fragments of its range. Later jobs come
// first, because their packs have replaced the earlier objects.
func (b *builder) candidates(ctx context.Context, listed segment.Listing) ([]fragment.ObjectID, error) {
	_, index, err := fragment.ParsePackKey(b.Cuts[len(b.Cuts)-1].Index.Key)
	if err != nil {
		return nil, err
	}
	var ids []fragment.ObjectID
	for key, err := range b.store.List(ctx, fragment.PackPrefix(b.Chain.Epoch), "") {
		if err != nil {
			return nil, fmt.Errorf("list the packs: %w", err)
		}
		if _, id, err := fragment.ParsePackKey(key); err == nil && id.N > 0 && id.Job.Compare(index.Job) <= 0 {
			ids = append(ids, id)
		}
	}
	for _, run := range listed.Runs {
		for n := run.From; n < min(run.To, b.x.To); n++ {
			ids = append(ids, fragment.ObjectID{N: n})
		}
	}
	slices.SortStableFunc(ids, func(x, y fragment.ObjectID) int { return y.Job.Compare(x.Job) })
	return ids, nil
}

func (b *builder) addObject(id fragment.ObjectID, all []fragment.Slice) {
	o := fragment.IndexObject{ID: id}
	needed := false
	for _, s := range all {
		o.Bytes += s.Length
		if b.addRow(stay{s.Log, s.Attachment}, s.Row(id)) {
			needed = true
		}
	}
	if needed {
		b.x.Objects = append(b.x.Objects, o)
	}
}

// addRow reports false if the row belongs to another cut, or overlaps one that is there.
func (b *builder) addRow(k stay, row fragment.Row) bool {
	s, _ := b.before.State(k.log)
	earlier := k.attachment < s.Attachment || k.attachment == s.Attachment && row.First < s.End
	later := b.begunLater[k] || b.next[k] != 0 && row.End() > b.next[k]
	rows := b.rows[k]
	i := sort.Search(len(rows), func(i int) bool { return rows[i].End() > row.First })
	overlaps := i < len(rows) && rows[i].First < row.End()
	if earlier || later || overlaps {
		return false
	}
	b.rows[k] = slices.Insert(rows, i, row)
	return true
}

// findEnds gives each log the highest end that anything shows.
func (b *builder) findEnds() {
	for _, s := range b.before.States {
		b.states[s.Log] = s
	}
	for k, rows := range b.rows {
		last := rows[len(rows)-1]
		b.reach(k, last.End(), last.TimeMax)
	}
	for k, lsn := range b.next {
		b.reach(k, lsn, 0)
	}
	for _, e := range b.Reached {
		if k := (stay{e.Log, e.Attachment}); b.next[k] == 0 { // otherwise it may have come that far only after the cut
			b.reach(k, e.LSN, 0)
		}
	}
}

func (b *builder) reach(k stay, end fragment.LSN, at fragment.Micros) {
	if b.begunLater[k] {
		return
	}
	s := b.states[k.log]
	s.Log = k.log
	s.Attachment = max(s.Attachment, k.attachment)
	s.End = max(s.End, end)
	s.Time = max(s.Time, at)
	b.states[k.log] = s
}

// skipUnproven makes the open logs skip LSNs unless a later fragment has their end. Only the lost index
// could tell whether the object with their last entries is lost too.
func (b *builder) skipUnproven() {
	for _, open := range b.Open {
		k := stay{open.Log, open.Attachment}
		if b.next[k] != 0 || b.begunLater[k] || b.states[k.log].Attachment > k.attachment {
			continue
		}
		skipped := fragment.Row{N: b.x.To - 1, First: max(b.states[k.log].End, open.First), Count: skippedLSNs, Lost: true}
		b.rows[k] = append(b.rows[k], skipped)
		b.reach(k, skipped.End(), 0)
		b.next[k] = skipped.End() // Open may name it twice
	}
}

// index sorts what was found, as the format requires.
func (b *builder) index() *fragment.Index {
	x := b.x
	slices.SortFunc(x.Objects, func(p, q fragment.IndexObject) int { return p.ID.Compare(q.ID) })
	for k, rows := range b.rows {
		x.Logs = append(x.Logs, fragment.IndexLog{Log: k.log, Attachment: k.attachment, Rows: rows})
	}
	slices.SortFunc(x.Logs, func(p, q fragment.IndexLog) int {
		return cmp.Or(cmp.Compare(p.Log, q.Log), cmp.Compare(p.Attachment, q.Attachment))
	})
	x.States = slices.SortedFunc(maps.Values(b.states), func(p, q fragment.LogState) int { return compareLog(p, q.Log) })
	return x
}

func compareLog(s fragment.LogState, log fragment.LogID) int { return cmp.Compare(s.Log, log) }
