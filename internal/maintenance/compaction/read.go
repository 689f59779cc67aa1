package compaction

import (
	"context"
	"fmt"
	"io"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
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
		if reading.Err() != nil {
			break
		}
		g.Go(func() error {
			live, read, err := j.readObject(reading, o, j.scratch)
			mu.Lock()
			defer mu.Unlock()
			j.stats.ReadBytes += read
			switch {
			case errs.Damaged(err):
				if !j.lossAccepted(o.id) {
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
	j.reportDamage(len(damage), damage[0])
	return nil
}

func (p *pass) reportDamage(objects int, first error) {
	p.cfg.Logger.Error("compaction keeps objects that it cannot read: wpd verify says what to do", "chain", p.epoch, "objects", objects, "err", first)
}

func (p *pass) lossAccepted(id fragment.ObjectID) (accepted bool) {
	p.cfg.Meta.View(func(s *fsm.State) { accepted = fsm.ObjectLossAccepted(s, id.Key(p.epoch)) })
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

// readObject checks the parts of an object, and puts them into their places in a scratch space. It returns
// the exact size of their live batches, and how many bytes it has asked the store for.
func (j *job) readObject(ctx context.Context, o *object, into io.WriterAt) (live, read uint64, err error) {
	from, to := o.span()
	weight := min(max(to-from, fragment.ObjectBytesMax/readsAtOnce), fragment.ObjectBytesMax)
	if err := j.memory.reads.Acquire(ctx, weight); err != nil {
		return 0, 0, err
	}
	defer j.memory.reads.Release(weight)
	if b := j.fromCache(o, from, to); b != nil {
		live, err = j.copyParts(o, b, from, into)
		if !errs.Damaged(err) { // otherwise the store may have better bytes
			return live, 0, err
		}
	}
	live, err = checked.Twice(func() (uint64, error) {
		read += uint64(to - from)
		b, err := j.fromStore(ctx, o, from, to)
		if err != nil {
			return 0, err
		}
		return j.copyParts(o, b, from, into)
	})
	return live, read, err
}

// fromCache returns the bytes [from, to) of a fragment, as far as they belong to its parts; nil if one is not cached.
func (j *job) fromCache(o *object, from, to int64) []byte {
	if !j.cached || !o.id.Job.IsZero() {
		return nil
	}
	b := make([]byte, to-from)
	for _, p := range o.parts {
		batches := j.cfg.Cached(j.epoch, o.id.N, p.stay.log)
		if !p.row.Fits(batches) {
			return nil
		}
		rest := b[int64(p.row.Offset)-from:][:p.row.Length]
		for _, batch := range batches {
			rest = rest[copy(rest, batch.Bytes()):]
		}
	}
	return b
}

func (j *job) fromStore(ctx context.Context, o *object, from, to int64) ([]byte, error) {
	key := o.id.Key(j.epoch)
	if err := j.wait(ctx, int(to-from)); err != nil {
		return nil, err
	}
	b, _, err := j.cfg.Store.ReadRange(ctx, key, from, to-from)
	if err != nil {
		return nil, errs.Object("read", key, err)
	}
	if int64(len(b)) != to-from {
		return nil, &fragment.CorruptError{Object: key, Offset: from + int64(len(b)), Reason: "it ends before its slices do"}
	}
	return b, nil
}

// copyParts is readObject for bytes b, which begin at offset from of the object.
func (j *job) copyParts(o *object, b []byte, from int64, into io.WriterAt) (live uint64, _ error) {
	for _, p := range o.parts {
		slice := b[int64(p.row.Offset)-from:][:p.row.Length]
		batches, err := fragment.ReadRow(p.stay.log, p.stay.attachment, j.epoch, *p.row, slice)
		if err != nil {
			return 0, fragment.At(err, o.id.Key(j.epoch), 0)
		}
		for _, batch := range batches {
			if p.stay.need.has(batch.From(), batch.To()) {
				live += uint64(batch.Len())
			}
		}
		if _, err := into.WriteAt(slice, p.at); err != nil {
			// Not wrapped: a missing scratch file must not look like a missing object.
			return 0, fmt.Errorf("write the scratch file: %v", err)
		}
	}
	return live, nil
}
