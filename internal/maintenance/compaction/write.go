package compaction

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// packWriter fills one pack after another, and collects the index of the job.
type packWriter struct {
	*job
	merged  *mergeReader
	pack    fragment.PackBuilder
	packs   uint64
	rows    map[stayKey][]fragment.Row
	objects []fragment.IndexObject
	origins bool // see keepsOrigins
}

// writePacks writes the copied batches as packs, and returns the index of the compacted cut.
func (j *job) writePacks(ctx context.Context) (*fragment.Index, error) {
	w := &packWriter{job: j, merged: newMergeReader(j), rows: make(map[stayKey][]fragment.Row), origins: j.keepsOrigins()}
	for _, o := range j.run.objects {
		if o.slices > 0 && !o.copied && !o.merged {
			w.objects = append(w.objects, fragment.IndexObject{ID: o.id, Bytes: uint32(o.bytes)})
		}
	}
	var at int64 // follows the order of layOut
	for i, s := range j.stays {
		if i > 0 && w.endsBetween(j.stays[i-1], s) {
			if err := w.flush(ctx); err != nil {
				return nil, err
			}
		}
		for _, row := range s.rows {
			o := j.run.objects[row.Object()]
			if row.Lost || !o.copied && !o.merged {
				row.Origin = w.stored(row.Origin)
				w.rows[s.stayKey] = append(w.rows[s.stayKey], row)
			} else if err := w.copyRow(ctx, s, row, at); err != nil {
				return nil, err
			}
			if !row.Lost && o.parts != nil {
				at += int64(row.Length)
			}
		}
	}
	if err := w.flush(ctx); err != nil {
		return nil, err
	}
	return w.index(), nil
}

// stored returns what the job writes of an origin.
func (w *packWriter) stored(o fragment.Origin) fragment.Origin {
	if !w.origins {
		return fragment.Origin{}
	}
	return o
}

// endsBetween reports whether the pack ends between two stays that follow each other.
func (w *packWriter) endsBetween(a, b *stay) bool {
	return a.large != b.large || compareRetention(a, b) != 0 && w.pack.Len() >= packBytesMin
}

// rowBytes returns the bytes of the next row to copy. at is its place in the scratch space, unless it is merged.
func (w *packWriter) rowBytes(ctx context.Context, row fragment.Row, at int64) ([]byte, error) {
	if w.run.objects[row.Object()].merged {
		return w.merged.next(ctx)
	}
	b := make([]byte, row.Length)
	if _, err := w.scratch.ReadAt(b, at); err != nil {
		return nil, fmt.Errorf("read the scratch file: %w", err)
	}
	return b, nil
}

// copyRow adds the batches of a row that are not trimmed. It checks them again, because
// they may have been on the local disk.
func (w *packWriter) copyRow(ctx context.Context, s *stay, row fragment.Row, at int64) error {
	b, err := w.rowBytes(ctx, row, at)
	if err != nil {
		return err
	}
	batches, err := fragment.ReadRow(s.log, s.attachment, w.epoch, row, b)
	if err != nil {
		return fmt.Errorf("read the scratch file: %w", err)
	}
	for batch, origin := range w.withOrigins(row, batches) {
		if !s.need.has(batch.From(), batch.To()) {
			w.run.drop(s.stayKey, fragment.Span{From: batch.From(), To: batch.To(), Origin: origin})
			continue
		}
		if w.pack.Len()+batch.Len() > fragment.FragmentBytes {
			if err := w.flush(ctx); err != nil {
				return err
			}
		}
		w.pack.Add(s.log, batch, row.RecordTime, w.stored(origin))
	}
	return nil
}

func (w *packWriter) flush(ctx context.Context) error {
	if w.pack.Len() == 0 {
		return nil
	}
	w.packs++
	id := fragment.ObjectID{Job: w.id, N: w.packs}
	f := w.pack.Freeze(w.run.cluster, w.epoch, id.Job, id.N)
	if err := w.create(ctx, id.Key(w.epoch), f.Object); err != nil {
		return err
	}
	w.stats.Packs++
	o := fragment.IndexObject{ID: id}
	for i, s := range f.Directory.Slices {
		row := s.Row(id)
		row.Origin = w.pack.Origin(i)
		k := stayKey{s.Log, s.Attachment}
		w.rows[k] = append(w.rows[k], row)
		o.Bytes += s.Length
	}
	w.objects = append(w.objects, o)
	w.pack = fragment.PackBuilder{}
	return nil
}

// index has a state for each log that the run's last index has one for, deleted logs too. A missing state
// would be taken for an extent that was never written, and sealers must all start from the same.
func (w *packWriter) index() *fragment.Index {
	x := &fragment.Index{From: w.run.from, To: w.run.to, Compacted: true, States: w.run.states, Objects: w.objects}
	if w.origins {
		x.Dropped = w.droppedSpans()
	}
	slices.SortFunc(x.Objects, func(a, b fragment.IndexObject) int { return a.ID.Compare(b.ID) })
	for k, rows := range w.rows {
		slices.SortStableFunc(rows, func(a, b fragment.Row) int { return cmp.Compare(a.First, b.First) })
		x.Logs = append(x.Logs, fragment.IndexLog{Log: k.log, Attachment: k.attachment, Rows: rows})
	}
	slices.SortFunc(x.Logs, func(a, b fragment.IndexLog) int {
		return cmp.Or(cmp.Compare(a.Log, b.Log), cmp.Compare(a.Attachment, b.Attachment))
	})
	return x
}

func (j *job) create(ctx context.Context, key string, o fragment.Object) error {
	if err := j.wait(ctx, o.Size); err != nil {
		return err
	}
	if err := j.cfg.Store.Create(ctx, key, o.Parts...); err != nil {
		return fmt.Errorf("create %s: %w", key, err)
	}
	j.stats.WrittenBytes += uint64(o.Size)
	return j.checkStored(ctx, key, int64(o.Size))
}

// checkStored makes sure that a new object is there. The commit of the job gives up the originals, so
// it must not rest on one response of the store.
func (j *job) checkStored(ctx context.Context, key string, size int64) error {
	_, stored, err := j.cfg.Store.ReadRange(ctx, key, size-1, 1)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return j.explainMissing(ctx, key)
	case err != nil:
		return fmt.Errorf("read %s back: %w", key, err)
	case stored != size:
		return fmt.Errorf("the store acknowledged %d bytes as %s, but has %d; the originals are kept", size, key, stored)
	}
	return nil
}

// explainMissing returns the error for an object that the job has created, and does not find. It is
// not an fs.ErrNotExist, because no log has lost anything.
func (j *job) explainMissing(ctx context.Context, key string) error {
	if err := j.overtaken(ctx, j.run.chain); err != nil {
		return err
	}
	if chain, _, _ := j.look(j.epoch); chain.Compaction.Job != j.id { // which makes its objects garbage
		return &fsm.CompactionError{Epoch: j.epoch, Reason: "the job was ended while it wrote " + key}
	}
	return fmt.Errorf("the store acknowledged %s, but does not have it; the originals are kept", key)
}
