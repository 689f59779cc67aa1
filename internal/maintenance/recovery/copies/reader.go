package copies

import (
	"context"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/wpd-io/wpd/blobstore/overlay"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/visibility"
)

const (
	// indexCacheBytes bounds the decoded indexes that a Reader keeps.
	indexCacheBytes = 16 << 20
	// rowsAtOnce is how many rows one lookup returns.
	rowsAtOnce = 256
)

// Reader reads what a recovery would make of a damaged chain. It rebuilds each chain in memory when it is first asked
// about it, and holds the new indexes, and copies of the batches that they cannot point to. Safe for concurrent use.
type Reader struct {
	store   segment.Store
	cluster fragment.ClusterID
	state   *fsm.State

	turn   chan struct{}               // held while chains is used, so that one is rebuilt at a time
	chains map[fragment.Epoch]*rebuilt // nil for one that cannot be rebuilt
	cache  func() *segment.Cache
}

// rebuilt is a sealed chain with intact indexes.
type rebuilt struct {
	store      segment.Store
	view       segment.View
	statesLost []fragment.LogID
}

// NewReader makes no request. store is a bucket or a *backup.View, and s its metadata, which must not change.
func NewReader(store segment.Store, cluster fragment.ClusterID, s *fsm.State) *Reader {
	return &Reader{
		store: store, cluster: cluster, state: s, turn: make(chan struct{}, 1), chains: make(map[fragment.Epoch]*rebuilt),
		cache: sync.OnceValue(func() *segment.Cache { return segment.NewCache(indexCacheBytes) }),
	}
}

// chain returns nil if a chain cannot be rebuilt.
func (r *Reader) chain(ctx context.Context, e fragment.Epoch) (*rebuilt, error) {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	c, tried := r.chains[e]
	if tried {
		return c, nil
	}
	c, err := r.rebuild(ctx, e)
	if err != nil && !cannotRead(err) {
		return nil, err
	}
	r.chains[e] = c
	return c, nil
}

// cannotRead reports whether an error is about the objects. The caller then reports the damage that it has met itself.
func cannotRead(err error) bool { return errs.Damaged(err) || errs.Has[*fragment.VersionError](err) }

func (r *Reader) rebuild(ctx context.Context, e fragment.Epoch) (*rebuilt, error) {
	meta, known := r.state.Chain(e)
	switch {
	case known && meta.Retired, !known && e <= r.state.HighestEpoch():
		return nil, nil
	case !known:
		meta = &fsm.Chain{Epoch: e, Window: fsm.WindowMax}
	}
	q := reindex.ForReading(r.state, meta)
	q.Chain.Cluster = r.cluster
	q.Sealer.Cluster = r.cluster
	view, isCopy := r.store.(*backup.View)
	if isCopy {
		q.Durable = max(q.Durable, max(view.Tails()[e], 1)-1)
	}
	below := &withPacks{Store: r.store, packs: r.store}
	if !isCopy && q.Seal == nil {
		var err error
		if below.Store, err = asListed(ctx, r.store, e); err != nil {
			return nil, err
		}
	}
	inMemory := overlay.New(below, overlay.Options{})
	result, _, err := reindex.Run(ctx, inMemory, q)
	if err != nil {
		return nil, err
	}
	statesLost := result.StatesLost

	// The packs of later runs may repeat entries of this one. They come second, so that they move the end of no log.
	hasLater := false
	if isCopy {
		if hasLater, err = hasHiddenPacks(ctx, view, e); err != nil {
			return nil, err
		}
	}
	if hasLater {
		below.packs = backup.AllObjects(view)
		q.Cuts = result.Cuts
		q.Seal = new(result.Seal)
		if result, _, err = reindex.Run(ctx, inMemory, q); err != nil {
			return nil, err
		}
	}
	return &rebuilt{store: inMemory, view: segment.View{Chain: q.Chain, Cuts: result.Cuts, Sealed: &result.Seal}, statesLost: statesLost}, nil
}

// asListed returns a store in which an open chain ends with the objects that it has now.
func asListed(ctx context.Context, store segment.Store, e fragment.Epoch) (segment.Store, error) {
	listed, err := segment.ListChain(ctx, store, e, 0)
	if err != nil {
		return nil, err
	}
	end := uint64(1)
	if n := len(listed.Runs); n > 0 {
		end = listed.Runs[n-1].To
	}
	return reindex.Shortened(store, map[fragment.Epoch]uint64{e: end}), nil
}

// hasHiddenPacks reports whether a copy has packs of a chain that a view does not show.
func hasHiddenPacks(ctx context.Context, view *backup.View, e fragment.Epoch) (bool, error) {
	shown, err := list(ctx, view, fragment.PackPrefix(e), "")
	if err != nil {
		return false, err
	}
	all, err := list(ctx, backup.AllObjects(view), fragment.PackPrefix(e), "")
	return len(all) > len(shown), err
}

// withPacks is a store whose packs come from another.
type withPacks struct {
	segment.Store
	packs segment.Store
}

func (s *withPacks) storeOf(key string) segment.Store {
	if strings.HasPrefix(key, fragment.PacksPrefix()) {
		return s.packs
	}
	return s.Store
}

func (s *withPacks) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	return s.storeOf(key).ReadRange(ctx, key, offset, length)
}

func (s *withPacks) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return s.storeOf(prefix).List(ctx, prefix, after)
}

// Batch is an intact batch, and the key of the object that it was read from.
type Batch struct {
	fragment.Batch
	Key string
}

// Batches yields, in order, the intact batches that have any of some entries. Errors: the store's.
func (r *Reader) Batches(ctx context.Context, x Entries) iter.Seq2[Batch, error] {
	return func(yield func(Batch, error) bool) {
		c, err := r.chain(ctx, x.Epoch)
		if c != nil {
			err = r.eachBatch(ctx, c, x, func(b Batch) bool { return yield(b, nil) })
		}
		if err != nil && !cannotRead(err) {
			yield(Batch{}, err)
		}
	}
}

func (r *Reader) eachBatch(ctx context.Context, c *rebuilt, x Entries, visit func(Batch) bool) error {
	indexes := segment.NewReader(c.store, r.cache(), nil)
	defer indexes.Close()
	k := segment.Stay{Log: x.Log, Attachment: x.Attachment}
	for next := x.From; next < x.To; {
		rows, err := indexes.Rows(ctx, c.view, k, next, rowsAtOnce)
		if err != nil || len(rows) == 0 || rows[len(rows)-1].End() <= next {
			return err
		}
		next = rows[len(rows)-1].End()
		rows = slices.DeleteFunc(slices.Clone(rows), func(row fragment.Row) bool { return row.Lost || row.First >= x.To })
		i := 0
		for s, err := range segment.ScanRows(ctx, c.store, x.Epoch, k, rows) {
			if err != nil {
				return err
			}
			key := rows[i].Object().Key(x.Epoch)
			i++
			for _, b := range s.Batches {
				if b.To() > x.From && b.From() < x.To && !visit(Batch{b, key}) {
					return nil
				}
			}
		}
	}
	return nil
}

// Split divides the entries of some holders into those that a recovery takes, and the rest. It asks the rebuild, so
// the two cannot disagree. All count as taken on a chain that cannot be rebuilt here. Errors: the store's.
func (r *Reader) Split(ctx context.Context, holders []Holder) (taken, rest []Holder, _ error) {
	for _, h := range holders {
		c, err := r.chain(ctx, h.Epoch)
		if err != nil {
			return nil, nil, err
		}
		if c == nil {
			taken = append(taken, h)
			continue
		}
		var given []Holder
		for b, err := range r.Batches(ctx, h.Entries) {
			if err != nil {
				return nil, nil, err
			}
			part := h
			part.From, part.To = max(b.From(), h.From), min(b.To(), h.To)
			if n := len(given); n > 0 && given[n-1].To == part.From {
				given[n-1].To = part.To
			} else {
				given = append(given, part)
			}
		}
		taken = append(taken, given...)
		for _, x := range without([]Entries{h.Entries}, given) {
			rest = append(rest, Holder{Key: h.Key, Entries: x})
		}
	}
	return taken, rest, nil
}

// End is the state of a log at the end of a rebuilt chain.
type End struct {
	fragment.LogState
	// Unproven says that lost objects may have had entries from End on.
	Unproven bool
	// ProducersLost says that only lost objects had the log's producers and its stream.
	ProducersLost bool
}

// End returns false if a chain has nothing of a log, or cannot be rebuilt. Errors: the store's.
func (r *Reader) End(ctx context.Context, e fragment.Epoch, log fragment.LogID) (End, bool, error) {
	c, err := r.chain(ctx, e)
	if c == nil {
		return End{}, false, err
	}
	end, found, err := r.end(ctx, c, log)
	if cannotRead(err) {
		return End{}, false, nil
	}
	return end, found, err
}

func (r *Reader) end(ctx context.Context, c *rebuilt, log fragment.LogID) (End, bool, error) {
	indexes := segment.NewReader(c.store, r.cache(), nil)
	defer indexes.Close()
	s, found, err := indexes.State(ctx, c.view, log)
	if err != nil || !found {
		return End{}, false, err
	}
	end := End{LogState: s, ProducersLost: slices.Contains(c.statesLost, log)}
	if s.End <= visibility.LostUnknown {
		return end, true, nil
	}
	// A log whose end nothing proves has skipped LSNs in the rebuild.
	skippedFrom := s.End - visibility.LostUnknown
	rows, err := indexes.Rows(ctx, c.view, segment.Stay{Log: log, Attachment: s.Attachment}, skippedFrom, 1)
	if err == nil && len(rows) == 1 && rows[0].Lost && rows[0].End() == s.End {
		end.End = skippedFrom
		end.Unproven = true
	}
	return end, true, err
}
