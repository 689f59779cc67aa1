package cmdline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/cli/output"
)

const (
	// PatienceDefault is the default of --patience.
	PatienceDefault = time.Minute
	// StallNoticeAfter is after how long without progress people are told.
	StallNoticeAfter = 5 * time.Second
	// WriterPatience is how long a command waits for a log's writer when it can do without the answer.
	WriterPatience = 2 * time.Second

	checkEvery = 100 * time.Millisecond
)

// ErrPatienceOver is the cause with which a transfer's context ends when the limit has passed.
var ErrPatienceOver = errors.New("there was no progress for as long as --patience allows")

// PatientTransfer implements --patience for a command that transfers one stream of bytes. It takes the time between two
// reads of the input, or two writes of the output, for a time without progress at the service.
type PatientTransfer struct {
	Limit    time.Duration // 0: for ever
	Notices  io.Writer
	Progress *output.Progress
}

// Upload calls send with the input, and returns how much of that it has read. send must read on only as
// acknowledgements come. Unless ctx has ended, gaveUp says that send failed because the limit has passed.
func (t PatientTransfer) Upload(ctx context.Context, in io.Reader, send func(context.Context, io.Reader) error) (size int64, gaveUp bool, err error) {
	w := &transferWatch{PatientTransfer: t, awaited: "acknowledgement", verb: "sent"}
	gaveUp, err = w.run(ctx, func(ctx context.Context) error {
		// The pipe lets send end while a read of the input blocks.
		piped, pipe := io.Pipe()
		go func() {
			_, err := io.CopyBuffer(pipe, in, make([]byte, 256<<10))
			pipe.CloseWithError(err)
		}()
		context.AfterFunc(ctx, func() { pipe.CloseWithError(ctx.Err()) })
		return send(ctx, watchedInput{w, piped})
	})
	size, _ = w.state()
	return size, gaveUp, err
}

// Download calls receive with the output. gaveUp is that of Upload.
func (t PatientTransfer) Download(ctx context.Context, out io.Writer, receive func(context.Context, io.Writer) error) (gaveUp bool, err error) {
	w := &transferWatch{PatientTransfer: t, awaited: "data", verb: "received"}
	return w.run(ctx, func(ctx context.Context) error { return receive(ctx, watchedOutput{w, out}) })
}

// transferWatch is one run of a PatientTransfer.
type transferWatch struct {
	PatientTransfer
	awaited, verb string // for messages

	mu    sync.Mutex
	size  int64
	since time.Time // when the wait for the service began; zero while the input or the output is waited for
}

func (w *transferWatch) run(ctx context.Context, transfer func(context.Context) error) (gaveUp bool, err error) {
	ctx, end := context.WithCancelCause(ctx)
	w.since = time.Now()
	var watching sync.WaitGroup
	watching.Go(func() { w.watch(ctx, end) })
	err = transfer(ctx)
	end(nil)
	watching.Wait()
	return err != nil && errors.Is(context.Cause(ctx), ErrPatienceOver), err
}

func (w *transferWatch) watch(ctx context.Context, giveUp context.CancelCauseFunc) {
	defer w.Progress.Clear()
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()
	var noticed time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		size, since := w.state()
		w.Progress.Say("%s %s", w.verb, output.Size(size))
		switch quiet := time.Since(since); {
		case since.IsZero():
		case w.Limit > 0 && quiet > w.Limit:
			giveUp(ErrPatienceOver)
		case quiet > StallNoticeAfter && !since.Equal(noticed):
			noticed = since
			w.Progress.Clear()
			fmt.Fprintf(w.Notices, "no %s for %s; trying on\n", w.awaited, output.Duration(StallNoticeAfter))
		}
	}
}

func (w *transferWatch) state() (size int64, since time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.size, w.since
}

// pass calls a Read or a Write, whose duration does not count as a wait for the service.
func (w *transferWatch) pass(call func([]byte) (int, error), p []byte) (int, error) {
	w.mu.Lock()
	w.since = time.Time{}
	w.mu.Unlock()
	n, err := call(p)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.size += int64(n)
	w.since = time.Now()
	return n, err
}

type watchedInput struct {
	watch *transferWatch
	in    io.Reader
}

func (x watchedInput) Read(p []byte) (int, error) { return x.watch.pass(x.in.Read, p) }

type watchedOutput struct {
	watch *transferWatch
	out   io.Writer
}

func (x watchedOutput) Write(p []byte) (int, error) { return x.watch.pass(x.out.Write, p) }
