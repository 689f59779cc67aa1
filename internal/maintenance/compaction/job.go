package compaction

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// waitRecheck is when an object that waits for retention is looked at again, if nothing else changes.
const waitRecheck = time.Hour

// job is the compaction of one run.
type job struct {
	*pass
	run     *run
	policy  policy
	id      fragment.Job
	stays   []*stay   // in the order of the packs
	chosen  []*object // to be copied
	merges  bool      // some packs are merged
	scratch scratch
}

// compact does what the policy asks for on a run. more says that it committed a job and left
// objects for another, because the scratch space was full.
//
// The inputs are read before the job begins, so a run that gains nothing writes nothing.
func (p *pass) compact(ctx context.Context, r *run) (more bool, err error) {
	j := &job{pass: p, run: r, policy: policy{eager: p.eager, merged: r.merged}}
	dir, budget := p.scratchSpace()
	dropped, left := j.choose(budget)
	size := j.layOut()
	weight := min(size, memoryBytesMax)
	if j.merges {
		weight = memoryBytesMax
	}
	if err := p.memory.copies.Acquire(ctx, weight); err != nil {
		return false, err
	}
	defer p.memory.copies.Release(weight)
	if j.scratch, err = newScratch(dir, size); err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, j.scratch.Close()) }()
	if err := j.read(ctx); err != nil {
		return false, err
	}
	copied := slices.ContainsFunc(j.chosen, func(o *object) bool { return o.copied })
	frees := dropped || copied || j.merges || j.dropsStateParts()
	if r.compacted && r.cuts == 1 && !frees {
		return left, nil // those that were read are now known as futile
	}
	if err := j.readSteps(ctx); err != nil {
		return false, err
	}
	began, err := p.cfg.Meta.Propose(ctx, fsm.NewBeginCompaction(p.epoch, r.from, r.to, r.chain.Compaction.Version))
	if err != nil {
		return false, fmt.Errorf("begin on objects [%d, %d): %w", r.from, r.to, err)
	}
	j.id = began.Job
	x, err := j.writePacks(ctx)
	if err != nil {
		return false, err
	}
	ref, err := j.writeIndex(ctx, x)
	if err != nil {
		return false, err
	}
	if _, err := p.cfg.Meta.Propose(ctx, fsm.NewCompact(p.epoch, j.id, ref)); err != nil {
		return false, fmt.Errorf("commit %s: %w", ref.Key, err)
	}
	p.stats.Jobs++
	if j.merges {
		p.stats.Merges++
	}
	p.outlines[ref.Key] = j.outlineOfResult(x)
	p.cfg.Logger.Debug("compacted", "chain", p.epoch, "from", r.from, "to", r.to, "objects_before", len(r.objects), "objects", len(x.Objects))
	return left, nil
}

// outlineOfResult returns the outline of the cut that the job has committed with index x.
func (j *job) outlineOfResult(x *fragment.Index) outline {
	needs := make([]need, len(x.Logs))
	for i, l := range x.Logs {
		needs[i] = j.run.stays[stayKey{l.Log, l.Attachment}].need
	}
	cut := fragment.Cut{From: x.From, To: x.To}
	result := newRun(j.run.cluster, j.run.chain, cut)
	result.take(cut, cutIndex{Index: x}, needs)
	return outlineOf(result, (*object).mergeable)
}

// choose picks the objects to copy, the oldest first, up to budget bytes. It reports whether
// any object is dead, and whether any did not fit.
func (j *job) choose(budget int64) (dropped, left bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, id := range slices.SortedFunc(maps.Keys(j.run.objects), fragment.ObjectID.Compare) {
		o := j.run.objects[id]
		switch j.policy.decide(o) {
		case drop:
			dropped = true
		case keep:
			if o.dates { // that ends with time, not with a change of the metadata
				j.run.waits = true
			}
		case wait:
			j.run.waits = true
		case mergePack:
			o.merged = true
			j.merges = true
			j.budget -= int64(o.live)
		case copySmall, copySparse:
			switch {
			case j.isFutile(o), j.limited && o.live*10 >= o.bytes*9:
			case int64(o.rowBytes) > j.budget:
				j.heldBack = true
			case int64(o.rowBytes) > budget:
				left = true
			default:
				budget -= int64(o.rowBytes)
				j.budget -= int64(o.rowBytes)
				j.chosen = append(j.chosen, o)
			}
		}
	}
	return dropped, left
}

// isFutile reports whether an object was read in vain, and has not changed since. An eager
// pass tries once more, because a damaged object may have been restored.
func (p *pass) isFutile(o *object) bool {
	live, ok := p.futile[o.id]
	if !ok && !p.eager {
		live, ok = p.wasFutile[o.id]
	}
	if ok = ok && live == o.live; ok {
		p.futile[o.id] = live
	}
	return ok
}

// layOut orders the stays, gives each row that is to be copied its place in the scratch
// space, and returns the size of that. Logs with equal retention are neighbours, so that
// whole packs expire together. Large slices get packs of their own, so that no merge copies them.
func (j *job) layOut() (size int64) {
	for _, o := range j.chosen {
		o.parts = make([]part, 0, o.slices)
	}
	for _, s := range j.run.stays {
		s.large = j.bytesToCopy(s) >= sliceBytesMin
	}
	j.stays = slices.SortedFunc(maps.Values(j.run.stays), func(a, b *stay) int {
		return cmp.Or(largeFirst(a, b), compareRetention(a, b), cmp.Compare(a.log, b.log), cmp.Compare(a.attachment, b.attachment))
	})
	for _, s := range j.stays {
		for i, row := range s.rows {
			if o := j.run.objects[row.Object()]; !row.Lost && o.parts != nil {
				o.parts = append(o.parts, part{stay: s, row: &s.rows[i], at: size})
				size += int64(row.Length)
			}
		}
	}
	return size
}

func (j *job) bytesToCopy(s *stay) (bytes uint64) {
	for _, row := range s.rows {
		if o := j.run.objects[row.Object()]; !row.Lost && (o.parts != nil || o.merged) {
			bytes += s.need.liveBytes(row)
		}
	}
	return bytes
}

func largeFirst(a, b *stay) int {
	switch {
	case a.large == b.large:
		return 0
	case a.large:
		return -1
	}
	return 1
}

func compareRetention(a, b *stay) int {
	x, y := a.need.uses[0].Log.Config, b.need.uses[0].Log.Config
	return cmp.Or(cmp.Compare(x.RetentionAge, y.RetentionAge), cmp.Compare(x.RetentionBytes, y.RetentionBytes))
}
