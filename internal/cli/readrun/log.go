package readrun

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
)

// FromLog writes the entries of a log, from a server or from a node in this process. At the
// end it calls disconnect, whose error must not hide that entries were written.
func FromLog(ctx context.Context, log *wpd.Log, disconnect func() error, s *Options) (err error) {
	out := newReadOutput(s)
	var next wpd.LSN
	defer func() {
		closeErr := disconnect()
		if err == nil {
			closeErr = out.partly(next, closeErr)
		}
		err = errors.Join(err, closeErr)
	}()
	if s.Follow {
		var cancel context.CancelCauseFunc
		ctx, cancel = context.WithCancelCause(ctx)
		defer cancel(nil)
		defer watchReaderOf(s.Streams.Out, cancel)()
	}
	out.takeValuesFrom(ctx, log)
	out.values.skipsTrimmed = s.startsAtWhatIsLeft()
	began := time.Now()
	r, err := log.Reader(ctx, s.From.Position(), s.readerOptions(out)...)
	if err != nil {
		return err
	}
	defer r.Close() //nolint:errcheck // nothing was written
	defer out.progress.Clear()
	out.deletions = deletionCheck{info: log.Info, from: r.Position(), began: time.Now(), resumes: s.From.Kind == cmdline.PlaceLSN}
	from := r.Position()
	err = s.copy(ctx, r, out)
	if err == nil {
		err = out.checkBound(ctx, log, r, from, began)
	}
	if err == nil && !s.Follow {
		defer out.noteTransaction(ctx, log, r.Position())
	}
	next = r.Position()
	return out.end(s.Name, next, err)
}

// atTail reports whether a reader has returned all entries that it knows of.
func atTail(r *wpd.Reader) bool {
	tail, _ := r.Tail()
	return r.Position() >= tail
}

// copy writes all that a reader gives. It outlasts a server that goes away
// only if it follows.
func (s *Options) copy(ctx context.Context, r *wpd.Reader, out *readOutput) error {
	for {
		entries, err := r.NextBatch(ctx)
		out.counts, out.warnings = r.Counts(), r.Warnings()
		if s.Follow && atTail(r) {
			out.warn()
		}
		if err == nil {
			if err = out.write(entries); err == nil && s.Follow {
				err = out.w.Flush()
			}
		}
		caughtUp := err == nil && s.Follow && atTail(r)
		if caughtUp || errors.Is(err, io.EOF) {
			out.checkDeletions(ctx, r.Position())
		}
		switch {
		case err == nil:
		case out.values.failed != 0 && ctx.Err() == nil:
			return err
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, wpd.ErrLogClosed):
			return out.closed()
		case errs.Has[*wpd.DataLossError](err):
			if err := out.lost(err); err != nil {
				return err
			}
		case s.Follow && errors.Is(err, wpd.ErrUnavailable) && ctx.Err() == nil:
			if err := out.unavailable(ctx, err); err != nil {
				return err
			}
		case ctx.Err() != nil:
			return context.Cause(ctx)
		default:
			return err
		}
	}
}
