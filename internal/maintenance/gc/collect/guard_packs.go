package collect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

const (
	// readsAtOnce bounds the requests for the objects of one cut or base.
	readsAtOnce = 16
	// checkAttempts is how often a check follows a chain to its next packs, or a log to its next base.
	checkAttempts = 4
)

// checkPacks reads the compacted cuts that may have replaced an object.
func (k *check) checkPacks(ctx context.Context, at place) error {
	chain, _ := k.state.Chain(at.epoch)
	for range checkAttempts {
		damage := k.checkCuts(ctx, chain, at)
		if !errs.Damaged(damage) {
			return damage
		}
		// A later compaction may have copied the entries in time.
		if err := k.confirm(ctx, chain); err != nil {
			return err
		}
		was := chain
		k.View(func(m *fsm.State) { chain, _ = m.Chain(at.epoch) })
		if chain.Compaction.Version == was.Compaction.Version && !chain.Retired {
			return damage
		}
	}
	return errors.New("it is compacted faster than its packs can be read")
}

func (k *check) checkCuts(ctx context.Context, chain *fsm.Chain, at place) error {
	cuts := chain.Cuts
	if at.job.IsZero() {
		i := chainmeta.CutAt(chain, at.n)
		cuts = cuts[i:min(i+1, len(cuts))]
	}
	since := k.since(chain.Epoch)
	for _, cut := range cuts {
		if job, _ := jobOf(cut); !compactedSince(cut, since) || job.Compare(at.job) <= 0 {
			continue
		}
		if err := k.once(cut.Index, func() error { return k.checkCut(ctx, chain.Epoch, cut, since) }); err != nil {
			return err
		}
	}
	return nil
}

// compactedSince reports whether the compaction since, or a later one, has made a cut.
func compactedSince(cut fragment.Cut, since fragment.Job) bool {
	_, id, err := fragment.ParsePackKey(cut.Index.Key)
	return err == nil && id.Job.Compare(since) >= 0
}

// checkCut reads the index of a cut, and its packs from the job since on.
func (k *check) checkCut(ctx context.Context, e fragment.Epoch, cut fragment.Cut, since fragment.Job) error {
	if err := k.chains.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.chains.Release(1)
	unread := func(err error) error {
		if errs.Damaged(err) && k.review != nil && k.review.Waiver.WaivesIndex(e, cut.Index.Key) {
			return nil
		}
		return blame(cut.Index.Key, err)
	}
	var opened indexstore.Index
	open := func() (err error) {
		opened, err = indexstore.Open(ctx, k.store, cut.Index)
		return err
	}
	small := cut.Index.Size <= upcomingBytesMax
	if small {
		if err := open(); err != nil {
			return unread(err)
		}
	}
	if opened.Whole == nil { // it is large, or has parts
		if err := k.large.Acquire(ctx, 1); err != nil {
			return err
		}
		defer k.large.Release(1)
	}
	if !small {
		if err := open(); err != nil {
			return unread(err)
		}
	}
	x, err := opened.ReadRows(ctx, k.store)
	if err != nil {
		return unread(err)
	}
	return k.checkSlices(ctx, k.slicesToRead(e, cut, x, since))
}

// slicesToRead returns the needed slices of a cut that are in packs from the job since on, or that a review includes.
func (k *check) slicesToRead(e fragment.Epoch, cut fragment.Cut, x *fragment.Index, since fragment.Job) (all []slice) {
	needs := make(map[fragment.Attachment]fsm.Ranges)
	for row := range chainmeta.Rows(cut, x) {
		inNewPack := !row.Lost && !row.Job.IsZero() && row.Job.Compare(since) >= 0
		if !inNewPack && !k.review.includes(row.Row) {
			continue
		}
		needed, known := needs[row.Attachment]
		if !known {
			k.latest(func(m *fsm.State) { needed = fsm.Union(m.Uses(row.Log, row.Attachment)) })
			needs[row.Attachment] = needed
		}
		if needed.Count(row.First, row.End()) > 0 {
			all = append(all, slice{e, row})
		}
	}
	return all
}

// slice is a row of an index, with its chain.
type slice struct {
	epoch fragment.Epoch
	chainmeta.Row
}

func (s slice) key() string { return s.Object().Key(s.epoch) }

// givenUp reports whether it no longer matters if a slice is lost.
func (k *check) givenUp(m *fsm.State, s slice) bool {
	entries := fsm.LostEntries{Attachment: s.Attachment, From: s.First, To: s.End()}
	return fsm.EntryLossAccepted(m, s.epoch, entries) || k.review != nil && k.review.Waiver.WaivesRow(s.epoch, s.Row)
}

// checkSlices reads slices from the bucket, the oldest objects first. It leaves out those that are given up.
func (k *check) checkSlices(ctx context.Context, all []slice) error {
	byObject := make(map[string][]slice)
	for _, s := range all {
		byObject[s.key()] = append(byObject[s.key()], s)
	}
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(readsAtOnce)
	for _, key := range slices.Sorted(maps.Keys(byObject)) {
		var wanted []slice
		k.latest(func(m *fsm.State) {
			if !fsm.ObjectLossAccepted(m, key) {
				wanted = slices.DeleteFunc(byObject[key], func(s slice) bool { return k.givenUp(m, s) })
			}
		})
		if len(wanted) == 0 || reading.Err() != nil {
			continue
		}
		g.Go(func() error {
			_, err := checked.Twice(func() (struct{}, error) { return struct{}{}, k.checkObject(reading, key, wanted) })
			return blame(key, err)
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// checkObject reads some slices of an object with one request.
func (k *check) checkObject(ctx context.Context, key string, wanted []slice) error {
	from, to := int64(fragment.ObjectBytesMax), int64(0)
	for _, s := range wanted {
		if s.Lost {
			return fmt.Errorf("%s, with LSN %d of log %d: %w", key, s.First, s.Log, fs.ErrNotExist)
		}
		from = min(from, int64(s.Offset))
		to = max(to, int64(s.Offset)+int64(s.Length))
	}
	if err := k.Pace(ctx, int(to-from)); err != nil {
		return err
	}
	weight := min(to-from, fragment.ObjectBytesMax)
	if err := k.reads.Acquire(ctx, weight); err != nil {
		return err
	}
	defer k.reads.Release(weight)
	b, size, err := k.store.ReadRange(ctx, key, from, to-from)
	if err != nil {
		return errs.Object("read", key, err)
	}
	if int64(len(b)) != to-from {
		return &fragment.CorruptError{Object: key, Offset: size, Reason: fmt.Sprintf("it ends before byte %d, where its slices do", to)}
	}
	for _, s := range wanted {
		if _, err := fragment.ReadRow(s.Log, s.Attachment, s.epoch, s.Row.Row, b[int64(s.Offset)-from:][:s.Length]); err != nil {
			return fragment.At(err, key, 0)
		}
	}
	return nil
}
