package collected

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/offline"
)

// slicesAtOnce bounds the slices of a chain that are read at the same time.
const slicesAtOnce = 8

// stay is what the cuts have of one attachment. Without an attach record, First is its first LSN that is left.
type stay struct {
	offline.FoundStay
	unknown bool // it is newer than the base
	kept    fsm.Ranges
	lastRow fragment.Row // zero if it has no entry
}

// findStays reads the indexes up to the last compacted cut, and the directories that tell more than those.
func (x *examination) findStays(ctx context.Context, found *compactedChain) error {
	found.stays = make(map[fragment.Attachment]*stay)
	found.last = make(map[fragment.LogID]fragment.LogState)
	cuts := found.cuts
	for len(cuts) > 0 && !cuts[len(cuts)-1].Compacted() {
		cuts = cuts[:len(cuts)-1]
	}
	var end uint64
	for _, cut := range cuts {
		end = cut.To
		index, _, err := indexstore.ReadRows(ctx, x.Store, cut.Index)
		if errs.Damaged(err) {
			found.lostIndex = true
			continue
		}
		if err != nil {
			return err
		}
		x.addIndex(found, index)
	}
	if x.known.State == fsm.ChainSealed { // the base has all its attachments
		return nil
	}
	if err := x.readDirectories(ctx, found, end); err != nil {
		return err
	}
	return x.readLastBatches(ctx, found)
}

func (x *examination) stay(found *compactedChain, log fragment.LogID, a fragment.Attachment) *stay {
	s := found.stays[a]
	if s == nil {
		s = &stay{FoundStay: offline.FoundStay{Log: log, Attachment: a, Epoch: x.epoch}, unknown: a > x.Base.HighestAttachment()}
		found.stays[a] = s
	}
	return s
}

func (x *examination) addIndex(found *compactedChain, index *fragment.Index) {
	for _, l := range index.Logs {
		s := x.stay(found, l.Log, l.Attachment)
		for _, row := range l.Rows {
			s.add(row)
		}
	}
	for _, state := range index.States {
		s := x.stay(found, state.Log, state.Attachment)
		s.End = max(s.End, state.End)
		found.last[state.Log] = fragment.LogState{Attachment: state.Attachment, End: state.End, Time: state.Time}
	}
}

func (s *stay) add(row fragment.Row) {
	s.kept = extended(s.kept, fsm.Range{From: row.First, To: row.End()})
	s.End = max(s.End, row.End())
	if !row.Lost && row.First > s.lastRow.First {
		s.lastRow = row
	}
}

// extended adds a range to some others, which it may change.
func extended(all fsm.Ranges, r fsm.Range) fsm.Ranges {
	first := sort.Search(len(all), func(i int) bool { return all[i].To >= r.From })
	end := sort.Search(len(all), func(i int) bool { return all[i].From > r.To })
	if first < end {
		r = fsm.Range{From: min(r.From, all[first].From), To: max(r.To, all[end-1].To)}
	}
	return slices.Replace(all, first, end, r)
}

// readDirectories takes the attach records from the fragments before end that are left, and newer than the base's
// cuts. If an index is lost, it takes the slices too, and those of the packs that no index accounts for.
func (x *examination) readDirectories(ctx context.Context, found *compactedChain, end uint64) error {
	var ids []fragment.ObjectID
	for _, run := range x.fragments {
		for n := max(run.From, x.knownEnd()); n < min(run.To, end); n++ {
			ids = append(ids, fragment.ObjectID{N: n})
		}
	}
	if found.lostIndex {
		packs := slices.SortedFunc(maps.Keys(x.unreferenced), fragment.ObjectID.Compare)
		ids = append(ids, slices.DeleteFunc(packs, func(id fragment.ObjectID) bool { return id.N == 0 })...)
	}
	next := 0
	for o, err := range segment.ScanObjects(ctx, x.Store, x.chain(x.epoch), ids, segment.ScanOptions{}) {
		if err != nil {
			return err
		}
		id := ids[next]
		next++
		if o.Directory == nil {
			continue
		}
		for _, a := range o.Directory.Attached {
			s := x.stay(found, a.Log, a.Attachment)
			s.Attached = &a
			s.First = a.First
			s.Generation = a.Generation
			s.Key = a.Key
		}
		if found.lostIndex {
			for _, slice := range o.Directory.Slices {
				x.stay(found, slice.Log, slice.Attachment).add(slice.Row(id))
			}
		}
	}
	for _, s := range found.stays {
		if len(s.kept) > 0 {
			s.First = cmp.Or(s.First, s.kept[0].From)
		}
		s.First = cmp.Or(s.First, s.End)
	}
	return nil
}

// readLastBatches gives each new stay its generation and its key, which no index records.
func (x *examination) readLastBatches(ctx context.Context, found *compactedChain) error {
	reader := segment.NewReader(x.Store, segment.NewCache(0), nil)
	defer reader.Close()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(slicesAtOnce)
	for _, s := range found.stays {
		if !s.unknown || s.lastRow.Count == 0 {
			continue
		}
		g.Go(func() error {
			slice, err := reader.Slice(ctx, x.epoch, segment.Stay{Log: s.Log, Attachment: s.Attachment}, s.lastRow)
			for _, b := range slice.Batches {
				s.Generation = max(s.Generation, b.Generation())
				s.Key = cmp.Or(s.Key, b.KeyID())
			}
			return err
		})
	}
	return g.Wait()
}
