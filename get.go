package wpd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/contract/readopts"
	"github.com/wpd-io/wpd/wal/api"
)

// ErrNoEntry is the error of Log.Get for an LSN within the log that has no entry. Compaction by key has
// removed it, or it belongs to a transaction's marker, to an aborted transaction, or to a chunk of a large value.
var ErrNoEntry = errors.New("no entry")

// Get returns the entry at an LSN, in memory of its own. It takes only the options for freshness: AtLeast,
// Linearizable and MaxLag. Errors: *TrimmedError; *BeyondTailError (the log has not reached the LSN);
// ErrNoEntry; *OpenTransactionError (AtLeast(lsn) waits for the transaction instead); *DataLossError;
// *LargeValueError (OpenValue reads those too); ErrInvalid (LSN 0, or another option); ErrUnavailable; ErrDeleted.
func (l *Log) Get(ctx context.Context, lsn LSN, opts ...ReadOption) (Entry, error) {
	o := makeOptions(opts)
	level := o.Request.Level
	if o != (readopts.Options{Request: api.ReadRequest{Level: level}}) {
		return Entry{}, fmt.Errorf("%w: Get takes only AtLeast, Linearizable and MaxLag", ErrInvalid)
	}
	return l.getEntry(ctx, lsn, o)
}

// getEntry is Get for options that may also have LargeValues.
func (l *Log) getEntry(ctx context.Context, lsn LSN, given readopts.Options) (Entry, error) {
	e, err := l.get(ctx, lsn, given)
	if !errors.Is(err, io.EOF) {
		return e, err
	}
	// The LSN is at this node's tail, but the node may lag. A read beyond its tail makes it catch up.
	r, err := l.Reader(ctx, From(lsn+1), To(lsn+1))
	if err == nil {
		err = r.Close()
	}
	if err == nil || errs.Has[*TrimmedError](err) {
		e, err = l.get(ctx, lsn, given)
	}
	if errors.Is(err, io.EOF) || errs.Has[*BeyondTailError](err) {
		return Entry{}, &BeyondTailError{LSN: lsn, Tail: lsn}
	}
	return e, err
}

// get is one try of Get. It returns io.EOF if the LSN is the node's tail.
func (l *Log) get(ctx context.Context, lsn LSN, given readopts.Options) (Entry, error) {
	var open error
	noteOpen := func(warning error) {
		if errs.Has[*OpenTransactionError](warning) { // the other warnings concern only whole tables
			open = warning
		}
	}
	r, err := l.Reader(ctx, From(lsn), func(o *readopts.Options) {
		*o = given
		o.Request.To = min(lsn, math.MaxUint64-1) + 1
		o.OnWarning = &noteOpen
	})
	if err != nil {
		return Entry{}, err
	}
	defer r.Close()
	e, err := r.Next(ctx)
	switch {
	case !errors.Is(err, io.EOF):
		return e, err
	case open != nil:
		return Entry{}, open
	case r.Position() == lsn:
		return Entry{}, io.EOF
	case r.values.run.Load() != nil:
		return Entry{}, fmt.Errorf("%w at LSN %d of log %q: it belongs to a chunk of a large value", ErrNoEntry, lsn, l.name)
	case r.warner.cleanedTo > lsn:
		return Entry{}, fmt.Errorf("%w at LSN %d of log %q: compaction by key has removed it", ErrNoEntry, lsn, l.name)
	}
	return Entry{}, fmt.Errorf("%w at LSN %d of log %q: it belongs to a transaction's marker, or was aborted", ErrNoEntry, lsn, l.name)
}
