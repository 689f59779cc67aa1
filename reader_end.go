package wpd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// ReplacedValuesError says that To or Until has ended a read inside the part of a log that compaction by
// key has cleaned, before or during the read. The read lacks the keys that have a newer value after its
// end. With AllowIncomplete it is a warning, unless the read has Restore.
//
// Its definition:
//
//	type ReplacedValuesError struct {
//		LSN       LSN // where the read has ended
//		CleanedTo LSN // the end of the cleaned part
//	}
//
//	func (e *ReplacedValuesError) Error() string
type ReplacedValuesError = api.ReplacedValuesError

// notePassed takes how many LSNs a response covers, and how many entries those have.
func (w *warner) notePassed(lsns LSN, entries uint64, part api.CleanedPart) {
	if entries < uint64(lsns) {
		w.cleanedTo = max(w.cleanedTo, part.To)
	}
}

// checkEnd is for a reader whose stream has ended. A read that has reached its limit is not taken for a whole table.
func (r *Reader) checkEnd(ctx context.Context) error {
	w := &r.warner
	request := w.options.Request
	limited := request.Limit != 0 && r.filter != nil && r.Counts().Matched >= request.Limit
	if w.callerChecksEnd || limited {
		return nil
	}
	// Until ends a stream before the removed entries that come last, so no response tells of those.
	if request.Until != 0 && r.pos != r.tail && r.pos != request.To && w.cleanedTo <= r.pos {
		err := r.probeEnd(ctx)
		if err != nil && hasEnded(ctx) {
			return err // the caller may repeat its call
		}
		if err != nil {
			return w.warn(replacedValues, fmt.Errorf("find out whether the read ends in the cleaned part: %w", err))
		}
	}
	if w.cleanedTo <= r.pos {
		return nil
	}
	return w.warn(replacedValues, &ReplacedValuesError{LSN: r.pos, CleanedTo: w.cleanedTo})
}

// hasEnded also looks at the deadline, which gRPC can notice before ctx does.
func hasEnded(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && !time.Now().Before(deadline)
}

// probeEnd notes whether the entry at the reader's position is removed. Log.Info would read all the log's indexes.
func (r *Reader) probeEnd(ctx context.Context) error {
	request := api.ReadRequest{Log: r.warner.log.id, From: api.FromLSN, Value: uint64(r.pos), To: r.pos + 1}
	c, err := whileOpen(ctx, r.client, func(ctx context.Context) (api.Chunk, error) {
		stream, err := r.client.service.Read(ctx, request)
		if err != nil {
			return api.Chunk{}, err
		}
		defer stream.Close()
		return stream.Next(ctx)
	})
	if errors.Is(err, io.EOF) || errs.Has[*DataLossError](err) || errs.Has[*TrimmedError](err) {
		return nil // these concern only what follows the read
	}
	r.warner.notePassed(c.To-c.From, c.Count(), c.Cleaned)
	return err
}

// finish returns the error for a reader whose stream has ended. If checkEnd fails, the next call repeats it.
func (r *Reader) finish(ctx context.Context, atTransaction, tailUnconfirmed bool) error {
	if !atTransaction { // no cleaning passes an open transaction
		if err := r.checkEnd(ctx); err != nil {
			return err
		}
	}
	return r.endWith(r.warner.end(r.pos, atTransaction, tailUnconfirmed))
}

// endsQuietly reports whether a stream's error is the end of a closed log, which is no error for the reader's caller.
func (r *Reader) endsQuietly(err error) bool {
	return errors.Is(err, ErrLogClosed) && !r.warner.options.ReportClosed
}
