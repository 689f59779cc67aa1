package wpd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/wpd-io/wpd/internal/eof"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/internal/readopts"
	"github.com/wpd-io/wpd/wal/api"
)

// Restore makes a reader use the log's snapshots. It calls load, which must replace the program's whole
// state by the snapshot, and then returns the entries after that snapshot. It does so:
//
//   - when it is opened at Earliest or From(1), if the log has a snapshot;
//   - whenever the entries at its position are trimmed, for example because a replica has fallen behind;
//   - again, if a newer snapshot has replaced the one that load was reading.
//
// load runs inside Log.Reader, Next or NextBatch, whose ctx bounds it. If load fails, that call returns the error,
// and the state is of no use until a later load has succeeded. If entries are trimmed and no snapshot includes
// them, the error is a *TrimmedError, also at Earliest. With To, only snapshots up to that LSN count.
// Other positions than Earliest and From are ErrInvalid, and so are Until, Limit and filters.
func Restore(load func(*Snapshot) error) ReadOption {
	erased := func(s any) error { return load(s.(*Snapshot)) }
	return func(o *readopts.Options) { o.Restore = &erased }
}

// restorer is the part of a Reader that has the option Restore.
type restorer struct {
	log     *Log
	options readopts.Options
}

// openRestoring is openReader with the option Restore.
func openRestoring(ctx context.Context, l *Log, p Position, o readopts.Options) (*Reader, error) {
	if p.from == api.FromEarliest {
		p = From(1)
	}
	if p.from != api.FromLSN || o.Filters() || o.Request.Until != 0 || o.Request.Limit != 0 {
		return nil, fmt.Errorf("%w: Restore needs a read of all entries: it starts at Earliest or From, and has no Until, Limit or filter", ErrInvalid)
	}
	x := &restorer{log: l, options: o}
	r, err := x.open(ctx, LSN(p.value))
	if err != nil {
		return nil, err
	}
	r.restorer = x
	return r, nil
}

// open opens a reader for a program whose state includes the entries before from.
func (x *restorer) open(ctx context.Context, from LSN) (*Reader, error) {
	if from == 1 {
		next, err := x.loadNewest(ctx, from)
		if err != nil {
			return nil, err
		}
		from = cmp.Or(next, from)
	}
	for {
		r, err := openReader(ctx, x.log, From(from), x.options)
		if !errs.Has[*TrimmedError](err) {
			return r, err
		}
		next, failed := x.loadNewest(ctx, from+1)
		if next == 0 {
			return nil, cmp.Or(failed, err)
		}
		from = next
	}
}

// loadNewest has the program load the newest snapshot, and returns its Next. It returns 0 and leaves
// the state as it is if there is none whose Next is at least lowest.
func (x *restorer) loadNewest(ctx context.Context, lowest LSN) (LSN, error) {
	var overtaken error
	for {
		s, err := x.log.openNewestSnapshot(ctx, x.options.Request.To)
		if s == nil {
			return 0, cmp.Or(err, overtaken)
		}
		if s.info.Next < lowest {
			return 0, errors.Join(overtaken, s.Close())
		}
		s.lent = true
		err = (*x.options.Restore)(s)
		if err == nil {
			_, err = s.WriteTo(io.Discard) // a decoder may stop before the end, where the checksum is verified
		}
		// load may hide the snapshot's error in its own, or ignore it.
		failure := s.err
		_ = s.free() // a reader has nothing to lose
		switch {
		case errors.Is(failure, ErrSnapshotGone):
			overtaken = failure
		case failure != nil:
			return 0, failure
		case err != nil:
			return 0, eof.Hide(fmt.Errorf("load snapshot %d of log %q: %w", s.info.ID, x.log.name, err))
		default:
			return s.info.Next, nil
		}
	}
}

// restore continues a reader whose position is trimmed after the newest snapshot. If that fails, the
// reader stays as it is, so its next call finds the position trimmed again.
func (r *Reader) restore(ctx context.Context, trimmed error) error {
	_, err := whileOpen(ctx, r.client, func(ctx context.Context) (LSN, error) {
		next, err := r.restorer.loadNewest(ctx, r.pos+1)
		if next == 0 {
			return 0, cmp.Or(err, trimmed)
		}
		later, err := r.restorer.open(ctx, next)
		if err != nil {
			return 0, err
		}
		old := r.stream
		r.stream = later.stream
		r.remote = later.remote
		r.pos = later.pos
		return r.pos, old.Close()
	})
	if errs.Has[*DataLossError](err) { // from Next, that type would say that the read goes on after the loss
		return fmt.Errorf("%w, and the snapshot cannot be read: %v", trimmed, err)
	}
	return err
}
