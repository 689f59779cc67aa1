package repack

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// readsAtOnce bounds the requests of all jobs. Their bytes are bounded by the largest object.
const readsAtOnce = 256

// part is a live row of an object that is to be copied.
type part struct {
	stay *stay
	row  *fragment.Row
	at   int64 // in the scratch space
}

// read copies the live rows of the chosen objects into the scratch space, with one request
// per object. An object that is damaged stays where it is, with its rows: readers salvage
// what they can of it, and an operator may restore it.
func (j *job) read(ctx context.Context) error {
	var mu sync.Mutex
	var damage []error
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(readsAtOnce)
	for _, o := range j.chosen {
		from, to := o.span()
		if reading.Err() != nil {
			break
		}
		g.Go(func() error {
			weight := min(max(to-from, fragment.ObjectBytesMax/readsAtOnce), fragment.ObjectBytesMax)
			if err := j.memory.reads.Acquire(reading, weight); err != nil {
				return err
			}
			defer j.memory.reads.Release(weight)
			live, err := j.readObject(reading, o, from, to)
			mu.Lock()
			defer mu.Unlock()
			j.stats.ReadBytes += uint64(to - from)
			switch {
			case errs.Damaged(err):
				if !j.lossAccepted(o) {
					damage = append(damage, err)
				}
			case err != nil:
				return err
			case j.policy.decide(o) == copySmall || j.policy.sparse(o, live):
				o.copied = true
				return nil
			}
			j.futile[o.id] = o.live
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	if err := context.Cause(ctx); err != nil || len(damage) == 0 {
		return err
	}
	if err := j.overtaken(ctx, j.run.chain); err != nil {
		return err
	}
	j.cfg.Logger.Error("compaction keeps objects that it cannot read: wpd verify says what to do", "chain", j.epoch, "objects", len(damage), "err", damage[0])
	return nil
}

func (j *job) lossAccepted(o *object) (accepted bool) {
	j.cfg.Meta.View(func(s *fsm.State) { accepted = fsm.ObjectLossAccepted(s, o.id.Key(j.epoch)) })
	return accepted
}

// span returns the range of bytes that covers the object's parts.
func (o *object) span() (from, to int64) {
	from = fragment.ObjectBytesMax
	for _, p := range o.parts {
		from, to = min(from, int64(p.row.Offset)), max(to, int64(p.row.Offset)+int64(p.row.Length))
	}
	return from, to
}

// readObject checks the parts of an object, puts them into the scratch space, and returns
// the exact size of their live batches.
func (j *job) readObject(ctx context.Context, o *object, from, to int64) (live uint64, err error) {
	key := o.id.Key(j.epoch)
	if err := j.wait(ctx, int(to-from)); err != nil {
		return 0, err
	}
	b, _, err := j.cfg.Store.ReadRange(ctx, key, from, to-from)
	if err != nil {
		return 0, errs.Object("read", key, err)
	}
	if int64(len(b)) != to-from {
		return 0, &fragment.CorruptError{Object: key, Offset: from + int64(len(b)), Reason: "it ends before its slices do"}
	}
	for _, p := range o.parts {
		slice := b[int64(p.row.Offset)-from:][:p.row.Length]
		batches, err := fragment.ReadRow(p.stay.log, p.stay.attachment, j.epoch, *p.row, slice)
		if err != nil {
			return 0, fragment.At(err, key, 0)
		}
		for _, batch := range batches {
			if p.stay.need.has(batch.From(), batch.To()) {
				live += uint64(batch.Len())
			}
		}
		if _, err := j.scratch.WriteAt(slice, p.at); err != nil {
			// Not wrapped: a missing scratch file must not look like a missing object.
			return 0, fmt.Errorf("write the scratch file: %v", err)
		}
	}
	return live, nil
}
