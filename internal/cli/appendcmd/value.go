package appendcmd

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// appendValueToLog is appendToLog for an input that is one value of any size.
func appendValueToLog(ctx context.Context, log *wpd.Log, in io.Reader, disconnect func() error, o runOptions) (err error) {
	a := newAppending(o)
	defer func() { err = a.disconnect(disconnect, err) }()
	if in, err = largevalue.Limit(in, wpd.ValueBytesMax); err != nil {
		return err
	}
	if a.writer, err = a.writerOf(ctx, log); err != nil {
		return err
	}
	lsn, size, err := a.appendValue(ctx, in)
	if err != nil && !errors.Is(err, wpd.ErrStored) {
		return err
	}
	a.tally.launchBatch(1)
	a.tally.settle(1, size, lsn, nil)
	if a.Streams.WantsObjects() {
		return a.partly(a.Streams.Object(ackJSON{lsn, 1}))
	}
	return a.partly(a.tell(nil))
}

// appendValue appends the input, and gives up if the writer makes no progress for as long as --patience allows.
func (a *appending) appendValue(ctx context.Context, in io.Reader) (lsn wpd.LSN, size int64, err error) {
	var opts []wpd.AppendOption
	if a.IfTail != 0 {
		opts = append(opts, wpd.IfTail(wpd.LSN(a.IfTail)))
	}
	headers := a.Headers
	if a.Keys.Fixed {
		headers = wpd.Keyed([]byte(a.Keys.Key), nil, headers...).Headers // AppendValue says why it refuses that
	}
	transfer := cmdline.PatientTransfer{Limit: a.Patience, Notices: a.Streams.Err, Progress: a.progress()}
	size, gaveUp, err := transfer.Upload(ctx, in, func(ctx context.Context, in io.Reader) (err error) {
		lsn, err = a.writer.AppendValue(ctx, in, headers, opts...)
		return err
	})
	a.abandoned = gaveUp || err != nil && ctx.Err() != nil
	switch {
	case !a.abandoned, errors.Is(err, wpd.ErrStored):
	case errors.Is(ctx.Err(), context.Canceled):
		err = ctx.Err()
	case errors.Is(err, wpd.ErrUncertain):
		err = fmt.Errorf("%w: %w", wpd.ErrUncertain, ended(ctx))
	default:
		err = fmt.Errorf("the value is not stored: %w: %w", wpd.ErrUnavailable, ended(ctx))
	}
	return lsn, size, err
}
