package collect

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/storage/indexstore"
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
		i := cutAt(chain, at.n)
		cuts = cuts[i:min(i+1, len(cuts))]
	}
	since := k.since(chain.Epoch)
	for _, cut := range cuts {
		job, compacted := jobOf(cut)
		if !compacted || job.Compare(since) < 0 || job.Compare(at.job) <= 0 {
			continue
		}
		if err := k.once(cut.Index, func() error { return k.checkCut(ctx, chain.Epoch, cut, since) }); err != nil {
			return err
		}
	}
	return nil
}

// checkCut reads the index of a compacted cut, and its packs from the job since on.
func (k *check) checkCut(ctx context.Context, e fragment.Epoch, cut fsm.Cut, since fragment.Job) error {
	if err := k.chains.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.chains.Release(1)
	var opened indexstore.Index
	open := func() (err error) {
		opened, err = indexstore.Open(ctx, k.store, indexstore.Ref(cut.Index))
		return err
	}
	small := cut.Index.Size <= upcomingBytesMax
	if small {
		if err := open(); err != nil {
			return err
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
			return err
		}
	}
	x, err := opened.ReadRows(ctx, k.store)
	if err != nil {
		return err
	}
	var all []slice
	for _, l := range x.Logs {
		var needed fsm.Ranges
		k.View(func(m *fsm.State) { needed = fsm.Union(m.Uses(l.Log, l.Attachment)) })
		for i, row := range l.Rows {
			isNewPack := !row.Lost && !row.Job.IsZero() && row.Job.Compare(since) >= 0
			if isNewPack && needed.Count(row.First, row.End()) > 0 {
				all = append(all, slice{epoch: e, log: l.Log, attachment: l.Attachment, Row: &l.Rows[i]})
			}
		}
	}
	return k.checkSlices(ctx, all)
}

// slice is a row of an index, with what it takes to read it.
type slice struct {
	epoch      fragment.Epoch
	log        fragment.LogID
	attachment fragment.Attachment
	*fragment.Row
}

func (s slice) accepted(m *fsm.State) bool {
	return fsm.EntryLossAccepted(m, s.epoch, fsm.LostEntries{Attachment: s.attachment, From: s.First, To: s.End()})
}

// checkSlices reads slices from the bucket, the oldest objects first. It leaves out those whose loss is accepted.
func (k *check) checkSlices(ctx context.Context, all []slice) error {
	byObject := make(map[string][]slice)
	for _, s := range all {
		key := s.Object().Key(s.epoch)
		byObject[key] = append(byObject[key], s)
	}
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(readsAtOnce)
	for _, key := range slices.Sorted(maps.Keys(byObject)) {
		var wanted []slice
		k.View(func(m *fsm.State) {
			if !fsm.ObjectLossAccepted(m, key) {
				wanted = slices.DeleteFunc(byObject[key], func(s slice) bool { return s.accepted(m) })
			}
		})
		if len(wanted) == 0 || reading.Err() != nil {
			continue
		}
		g.Go(func() error {
			err := k.checkObject(reading, key, wanted)
			if errors.Is(err, fragment.ErrCorrupt) { // the bytes may have been damaged only in transit
				err = k.checkObject(reading, key, wanted)
			}
			return err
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
		if _, err := fragment.ReadRow(s.log, s.attachment, s.epoch, *s.Row, b[int64(s.Offset)-from:][:s.Length]); err != nil {
			return fragment.At(err, key, 0)
		}
	}
	return nil
}
