package appendrun

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/largevalue"
)

// ValueToLog is ToLog for an input that is one value of any size.
func ValueToLog(ctx context.Context, log *wpd.Log, in io.Reader, disconnect func() error, o Options) (err error) {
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
func (a *appending) appendValue(ctx context.Context, in io.Reader) (_ wpd.LSN, size int64, err error) {
	appending, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	// The pipe lets the append end while a read of the input blocks.
	piped, pipe := io.Pipe()
	go func() {
		_, err := io.CopyBuffer(pipe, in, make([]byte, 256<<10))
		pipe.CloseWithError(err)
	}()
	context.AfterFunc(appending, func() { pipe.CloseWithError(appending.Err()) })

	input := &watchedInput{in: piped, progress: a.progress(), patience: a.Patience}
	defer input.progress.Clear()
	if a.Patience > 0 {
		input.stalled = time.AfterFunc(a.Patience, func() { giveUp(errStalled) })
		defer input.stalled.Stop()
	}
	var opts []wpd.AppendOption
	if a.IfTail != 0 {
		opts = append(opts, wpd.IfTail(wpd.LSN(a.IfTail)))
	}
	headers := a.Headers
	if a.Keys.Fixed {
		headers = wpd.Keyed([]byte(a.Keys.Key), nil, headers...).Headers // AppendValue says why it refuses that
	}
	lsn, err := a.writer.AppendValue(appending, input, headers, opts...)
	a.abandoned = err != nil && appending.Err() != nil
	switch {
	case !a.abandoned, errors.Is(err, wpd.ErrStored):
	case errors.Is(ctx.Err(), context.Canceled):
		err = ctx.Err()
	case errors.Is(err, wpd.ErrUncertain):
		err = fmt.Errorf("%w: %w", wpd.ErrUncertain, ended(ctx))
	default:
		err = fmt.Errorf("the value is not stored: %w: %w", wpd.ErrUnavailable, ended(ctx))
	}
	return lsn, input.size, err
}

// watchedInput shows how much the writer has taken. The writer reads on only as acknowledgements
// come, so the time between two reads is a time without any.
type watchedInput struct {
	in       io.Reader
	size     int64
	progress *output.Progress
	said     time.Time
	patience time.Duration
	stalled  *time.Timer // nil: there is no end to the patience
}

func (w *watchedInput) Read(p []byte) (int, error) {
	if w.stalled != nil {
		w.stalled.Stop()
		defer w.stalled.Reset(w.patience)
	}
	n, err := w.in.Read(p)
	w.size += int64(n)
	if time.Since(w.said) > 100*time.Millisecond {
		w.said = time.Now()
		w.progress.Say("sent %s", output.Size(w.size))
	}
	return n, err
}
