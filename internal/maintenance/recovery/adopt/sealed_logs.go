package adopt

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// sealedLogs implements positions.Offline.
type sealedLogs struct {
	adoption *adoption
	reader   *segment.Reader
	views    map[fragment.Epoch]segment.View
}

// sealedLogs returns a reader of the adopted logs. The caller closes it.
func (a *adoption) sealedLogs() *sealedLogs {
	return &sealedLogs{
		adoption: a, reader: segment.NewReader(a.in.Bucket, segment.NewCache(lossCacheBytes), nil),
		views: make(map[fragment.Epoch]segment.View),
	}
}

func (s *sealedLogs) close() { s.reader.Close() }

// viewOf returns false for a chain that is unknown or retired.
func (s *sealedLogs) viewOf(e fragment.Epoch) (segment.View, bool) {
	if v, ok := s.views[e]; ok {
		return v, true
	}
	c, ok := s.adoption.state.Chain(e)
	if !ok || c.Retired {
		return segment.View{}, false
	}
	s.views[e] = s.adoption.view(c)
	return s.views[e], true
}

// LogByName implements positions.Offline.
func (s *sealedLogs) LogByName(name string) (*fsm.Log, bool) { return s.adoption.state.LogByName(name) }

func (s *sealedLogs) End(ctx context.Context, l *fsm.Log) (fragment.LSN, error) {
	last, _ := l.Last()
	end := max(l.OwnFirst(), last.First, last.End)
	v, stored := s.viewOf(last.Epoch)
	if last.End != 0 || !stored {
		return end, nil
	}
	switch st, ok, err := s.reader.State(ctx, v, l.ID); {
	case errs.Damaged(err): // findLosses has already reported it
		return 0, nil
	case err != nil:
		return 0, fmt.Errorf("find the end of log %s: %w", l.Name, err)
	case ok && st.Attachment == last.Attachment:
		return max(end, st.End), nil
	}
	return end, nil
}

func (s *sealedLogs) Read(ctx context.Context, l *fsm.Log, from fragment.LSN) iter.Seq2[positions.Entry, error] {
	return func(yield func(positions.Entry, error) bool) {
		for b, err := range s.batches(ctx, l, from) {
			var entries []positions.Entry
			if err == nil {
				b.Batch, err = s.decrypt(ctx, b.Batch, b.storedBy)
			}
			if err == nil {
				entries, err = b.entries()
			}
			if err != nil {
				yield(positions.Entry{}, err)
				return
			}
			for _, e := range entries {
				if !yield(e, nil) {
					return
				}
			}
		}
	}
}

// batchPart is the LSNs [from, to) of a batch.
type batchPart struct {
	fragment.Batch
	from, to fragment.LSN
	storedBy fragment.LogID
}

// batches yields a log's batches from an LSN on, as far as they are neither trimmed nor lost.
func (s *sealedLogs) batches(ctx context.Context, l *fsm.Log, from fragment.LSN) iter.Seq2[batchPart, error] {
	return func(yield func(batchPart, error) bool) {
		for _, x := range chainmeta.StoredExtents(l) {
			v, stored := s.viewOf(x.Epoch)
			stay := segment.Stay{Log: x.Log, Attachment: x.Attachment, First: x.First}
			for next := max(from, x.First, l.First); stored && (x.End == 0 || next < x.End); {
				rows, err := s.reader.Rows(ctx, v, stay, next, 1)
				if errs.Damaged(err) || err == nil && len(rows) == 0 {
					break
				}
				var batches []fragment.Batch
				if err == nil {
					batches, err = s.batchesOf(ctx, x.Epoch, stay, rows[0])
				}
				if err != nil {
					yield(batchPart{}, err)
					return
				}
				for _, b := range batches {
					part := batchPart{b, max(b.From(), next), min(b.To(), cmp.Or(x.End, b.To())), x.Log}
					if part.from < part.to && !yield(part, nil) {
						return
					}
				}
				next = rows[0].End()
			}
		}
	}
}

// batchesOf returns the undamaged batches of a row.
func (s *sealedLogs) batchesOf(ctx context.Context, e fragment.Epoch, stay segment.Stay, row fragment.Row) ([]fragment.Batch, error) {
	if row.Lost {
		return nil, nil
	}
	slice, err := s.reader.Slice(ctx, e, stay, row)
	if err != nil {
		return nil, err
	}
	return slice.Batches, nil
}

func (b batchPart) entries() (all []positions.Entry, _ error) {
	entries, err := b.Entries()
	if err != nil {
		return nil, err
	}
	for lsn := b.From(); ; lsn++ {
		entry, ok := entries.Next()
		if !ok {
			return all, entries.Err()
		}
		if b.from <= lsn && lsn < b.to {
			all = append(all, positions.Entry{LSN: lsn, Data: entry.Data})
		}
	}
}
