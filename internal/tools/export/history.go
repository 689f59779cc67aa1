package export

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/parquet-go/parquet-go"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// pageReadBytes is about a page, so that reading one takes few requests.
const pageReadBytes = 256 << 10

// checkHistory refuses a destination with entries that the log no longer has. A cluster that was
// recovered from a backup gives their LSNs to new entries, which the files would hide. A recovery
// keeps a prefix of a log, so it is enough to compare the last exported entry.
//
// The files are not replaced, because they may be the only copy of those entries.
func (x *Exporter) checkHistory(ctx context.Context, bounds Range) (comparison, error) {
	f, l := x.dest.last, x.dest.layout()
	if f.empty() {
		return agrees, nil
	}
	if f.To <= bounds.From {
		return entryGone, nil
	}
	if f.To > bounds.To { // another run may have seen more of the log
		now, err := x.cfg.Source.Bounds(ctx)
		if err != nil {
			return 0, err
		}
		if f.To > now.To {
			ahead := fmt.Sprintf("it has entries up to %s, but the log ends before %s", l.name(f.To-1), l.name(now.To))
			if !x.cfg.Source.MayLag() {
				return 0, l.restored(ahead)
			}
			if !x.warnedAhead { // a later pass compares, before it exports anything behind the file
				x.warnedAhead = true
				x.cfg.Warn(fmt.Errorf("the destination is ahead: %s; the bucket lacks entries that are only in journals, or is an older copy", ahead))
			}
			return postponed, nil
		}
	}
	row, err := lastRow(ctx, x.dest.store, l, x.dest.fileKey(f))
	switch {
	case errors.Is(err, fs.ErrNotExist): // it was removed since the listing
		return 0, errOvertaken
	case err != nil:
		return 0, err
	}
	lsn := wpd.LSN(row[l.position].Int64()) + l.shift
	for e, err := range x.cfg.Source.Read(ctx, Range{lsn, lsn + 1}) {
		_, large := e.LargeValue() // its bytes are not worth reading again
		sameData := large || bytes.Equal(e.Data, row[l.data].ByteArray())
		switch {
		case errs.Has[*wpd.TrimmedError](err) || errs.Has[*wpd.DataLossError](err): // there is nothing to compare
			return entryGone, nil
		case err != nil:
			return 0, err
		case e.Time.UnixMicro() != row[l.time].Int64() || !sameData:
			return 0, l.restored(fmt.Sprintf("%s in %s is another entry than the log has there", l.name(lsn), x.dest.fileKey(f)))
		default:
			return agrees, nil
		}
	}
	// Compaction by key has removed that entry. Times never decrease, so the closest one before it is no newer.
	for to, span := lsn, wpd.LSN(sampleEntries); to > bounds.From; span *= 4 {
		from := to - min(span, to-bounds.From)
		found := false
		for e, err := range x.cfg.Source.Read(ctx, Range{from, to}) {
			found = true
			switch {
			case errs.Has[*wpd.TrimmedError](err) || errs.Has[*wpd.DataLossError](err):
			case err != nil:
				return 0, err
			case e.Time.UnixMicro() > row[l.time].Int64():
				return 0, l.restored(fmt.Sprintf("%s of the log is newer than %s in %s", l.name(e.LSN), l.name(lsn), x.dest.fileKey(f)))
			}
		}
		if found {
			break
		}
		to = from
	}
	return entryGone, nil
}

func (l *layout) restored(evidence string) error {
	return conflictf("%s: the cluster was restored from an older copy, and gives exported %ss to new entries. "+
		"Export those to a new destination; --from takes %s", evidence, l.unit, l.afterRecovery)
}

func (d *destination) noteLast(f file) {
	if f.To > d.last.To {
		d.last = f
	}
}

// lastRow returns the LSN, the time and the data of a file's last row, by column.
func lastRow(ctx context.Context, store *blobstore.Bucket, l *layout, key string) (row []parquet.Value, err error) {
	row = make([]parquet.Value, l.leaves)
	_, size, err := store.ReadRange(ctx, key, 0, 1)
	if err != nil {
		return row, err
	}
	object := &objectReader{ctx: ctx, store: store, key: key}
	defer func() {
		if object.err != nil {
			err = object.err
		} else if err != nil {
			err = conflictf("%q is damaged: %v; remove it, and the next run writes it again", key, err)
		}
	}()
	f, err := parquet.OpenFile(object, size, parquet.SkipBloomFilters(true), parquet.ReadBufferSize(pageReadBytes))
	if err != nil {
		return row, err
	}
	groups := f.RowGroups()
	if len(groups) == 0 || len(groups[0].ColumnChunks()) < l.leaves {
		return row, errors.New("it lacks the rows or the columns of an export")
	}
	group := groups[len(groups)-1]
	for _, column := range []int{l.position, l.time, l.data} {
		if row[column], err = valueAt(group.ColumnChunks()[column], group.NumRows()-1); err != nil {
			return row, err
		}
	}
	return row, nil
}

func valueAt(column parquet.ColumnChunk, row int64) (_ parquet.Value, err error) {
	pages := column.Pages()
	defer func() { err = errors.Join(err, pages.Close()) }()
	if err := pages.SeekToRow(row); err != nil {
		return parquet.Value{}, err
	}
	page, err := pages.ReadPage()
	if err != nil {
		return parquet.Value{}, err
	}
	defer parquet.Release(page)
	var v [1]parquet.Value
	if n, err := page.Values().ReadValues(v[:]); n == 0 {
		return parquet.Value{}, fmt.Errorf("row %d has no value: %w", row, err)
	}
	return v[0].Clone(), nil
}

// objectReader is an io.ReaderAt. It keeps the store's error, to tell an outage from damage.
type objectReader struct {
	ctx   context.Context
	store *blobstore.Bucket
	key   string
	err   error
}

func (o *objectReader) ReadAt(b []byte, offset int64) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	data, _, err := o.store.ReadRange(o.ctx, o.key, offset, int64(len(b)))
	if err != nil {
		o.err = err
		return 0, err
	}
	if n := copy(b, data); n < len(b) {
		return n, io.EOF
	}
	return len(b), nil
}
