package appendcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
)

const (
	// interruptGrace is how long an interrupted append waits for the outcome
	// of what is in flight: many times the slowest acknowledgement in use.
	interruptGrace = 5 * time.Second
)

var (
	errStalled = errors.New("nothing was acknowledged for as long as --patience allows")
	errTimeout = errors.New("the time that --timeout allows is over")
)

// appending is one run of wpd append. The entries come from a feeder, in a
// goroutine of its own; run hands them to the writer; collect waits for their
// outcomes, in order; watch looks at the time.
type appending struct {
	runOptions
	writer *wpd.Writer
	last   lastStored // of the producer, with --resume
	tally  *tally
	start  time.Time
	// unmarked: the last line had no newline, and its entry does not say so.
	unmarked bool
	ofTopic  bool // it is part of a topicAppending

	gathered      []wpd.Entry // with --atomic, until the input ends
	gatheredBytes int
	batchBytesMax int

	stop      context.CancelCauseFunc // hand over nothing more
	giveUp    context.CancelCauseFunc // wait for no more outcomes
	abandoned bool                    // there are outcomes that were not waited for
}

func newAppending(o runOptions) *appending {
	return &appending{runOptions: o, tally: newTally(), start: time.Now()}
}

// run appends what f gives, and tells what became of it.
func (a *appending) run(ctx context.Context, f *feeder) error {
	err := a.drive(ctx, func(feeding, waiting context.Context) error {
		err := a.handOver(feeding, waiting, f)
		a.tally.finish()
		_ = a.writer.Flush(waiting) // collect has its errors
		return err
	}, a.collect)
	return a.partly(errors.Join(a.tell(err), err))
}

// drive runs handOver, collect and watch side by side, and returns the outcome.
func (a *appending) drive(ctx context.Context, handOver func(feeding, waiting context.Context) error, collect func(waiting context.Context)) error {
	// feeding ends when nothing more is to be handed over, waiting when the
	// outcomes don't matter any more.
	feeding, stop := context.WithCancelCause(ctx)
	waiting, giveUp := context.WithCancelCause(context.WithoutCancel(ctx))
	a.stop, a.giveUp = stop, giveUp
	defer stop(nil)
	defer giveUp(nil)
	defer context.AfterFunc(ctx, func() {
		time.AfterFunc(grace(ctx), func() { giveUp(ended(ctx)) })
	})()

	var collecting, watching sync.WaitGroup
	over := make(chan struct{})
	collecting.Go(func() { collect(waiting) })
	watching.Go(func() { a.watch(over) })
	err := handOver(feeding, waiting)
	collecting.Wait()
	close(over)
	watching.Wait()
	a.abandoned = waiting.Err() != nil
	return a.outcome(ctx, waiting, err)
}

// disconnect closes the client with done, and returns the error that the command ends with.
func (a *appending) disconnect(done func() error, err error) error {
	if a.abandoned {
		return err // closing would wait for what does not come
	}
	if closeErr := done(); err == nil { // otherwise it says the same once more
		return a.partly(closeErr)
	}
	return err
}

// noun is a number of entries or records, in words.
func (a *appending) noun(n uint64) string {
	if a.ofTopic {
		return output.Records(n)
	}
	return output.Entries(n)
}

// grace is how long outcomes are waited for after ctx has ended: not at all
// if its time was up.
func grace(ctx context.Context) time.Duration {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return 0
	}
	return interruptGrace
}

// handOver gives the entries to the writer, until the input ends or feeding
// does.
func (a *appending) handOver(feeding, waiting context.Context, f *feeder) error {
	next := a.IfTail
	for {
		if feeding.Err() != nil {
			return context.Cause(feeding) // also if there is a chunk
		}
		select {
		case <-feeding.Done():
			return context.Cause(feeding)
		case c, ok := <-f.chunks:
			if !ok {
				err := a.inputEnded(f)
				if err == nil && len(a.gathered) > 0 {
					_, err = a.chain(waiting, a.gathered, next)
				}
				return err
			}
			if a.Format == "lines" && c.numbers[0] == 1 && jsonlines.LooksLikeUTF16(c.entries[0].Data) {
				fmt.Fprintln(a.Streams.Err, "warning: the input looks like UTF-16; it is split at each byte 0x0A and stored as it is; "+jsonlines.ConvertUTF16)
			}
			rest, err := a.pass(c)
			switch {
			case err != nil:
			case a.Atomic:
				err = a.gather(c, rest)
			case a.IfTail == 0:
				err = a.pipeline(feeding, c, rest)
			default:
				next, err = a.chain(waiting, c.entries, next)
			}
			if err != nil {
				return err
			}
			f.done(c)
		}
	}
}

// inputEnded returns what is wrong with the input, or with its end.
func (a *appending) inputEnded(f *feeder) error {
	if f.err != nil {
		return a.at(f.number, f.err)
	}
	if d, ok := f.in.(*lineDecoder); ok {
		a.unmarked = d.unmarked
	}
	return a.last.missing(a.tally.snapshot().skipped)
}

// at says where in the input an error is.
func (a *appending) at(number uint64, err error) error {
	file := a.File
	if file == "-" {
		file = "the input"
	}
	if a.Format == "whole" {
		return fmt.Errorf("%s: %w", file, err)
	}
	return fmt.Errorf("%s %d of %s: %w", inputNoun(a.Format), number, file, err)
}

// pipeline appends the entries of a chunk from an index on, without waiting
// for what becomes of them. An error is that of the first one that failed at
// once.
func (a *appending) pipeline(ctx context.Context, c *chunk, from int) error {
	for i := from; i < len(c.entries); i++ {
		p, err := a.submit(ctx, a.writer, c, i)
		if p != nil {
			a.tally.launch(p, len(c.entries[i].Data))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// submit gives an entry of a chunk to a writer, and returns its error if it fails at once. An entry
// that was not even sent has no Pending.
func (a *appending) submit(ctx context.Context, w *wpd.Writer, c *chunk, i int) (p *wpd.Pending, err error) {
	p = w.AppendAsync(ctx, c.entries[i])
	select {
	case <-p.Done():
		_, err = p.Wait(ctx)
	default:
	}
	switch {
	case err == nil, errors.Is(err, wpd.ErrStored):
		return p, nil
	case errs.Has[*wpd.LimitError](err):
		return nil, a.at(c.numbers[i], err)
	case err == ctx.Err(): // the writer's buffer was full
		return nil, context.Cause(ctx)
	}
	return p, err
}

// gather keeps the entries of a chunk, from an index on, for the one batch of --atomic.
// It refuses an input that is too large without reading the rest.
func (a *appending) gather(c *chunk, from int) error {
	for i, e := range c.entries[from:] {
		e.Data = slices.Clone(e.Data)
		a.gathered = append(a.gathered, e)
		a.gatheredBytes += len(e.Data) + headerBytes(e.Headers)
		if len(a.gathered) > fragment.BatchEntriesMax || a.gatheredBytes > a.batchBytesMax {
			err := fmt.Errorf("--atomic stores one batch, of at most %s and %s", output.Entries(uint64(fragment.BatchEntriesMax)), output.Size(int64(a.batchBytesMax)))
			return exit.Advise(exit.WithCode(exit.Limit, a.at(c.numbers[from+i], err)), "split the input, or append it without --atomic")
		}
	}
	return nil
}

// chain appends entries as one batch, if the tail is at next or that is 0, and returns
// where it is then.
func (a *appending) chain(ctx context.Context, entries []wpd.Entry, next uint64) (uint64, error) {
	var opts []wpd.AppendOption
	if next != 0 {
		opts = append(opts, wpd.IfTail(wpd.LSN(next)))
	}
	n, bytes := len(entries), int64(0)
	for _, e := range entries {
		bytes += int64(len(e.Data))
	}
	a.tally.launchBatch(n)
	ack, err := a.writer.AppendBatch(ctx, entries, opts...)
	a.settle(uint64(n), bytes, ack.From, err)
	return uint64(ack.To), err
}

// collect waits for the outcomes, in order, until all is settled or ctx ends.
func (a *appending) collect(ctx context.Context) {
	for {
		p, over := a.tally.oldest()
		switch {
		case over:
			return
		case p == nil:
			<-a.tally.wake
			continue
		}
		select {
		case <-p.Done():
		case <-ctx.Done():
		}
		// An entry whose append returns only now is told as a batch of its
		// own.
		f := a.tally.land()
		lsn, err := p.Wait(ctx)
		a.settle(f.count, f.bytes, lsn, err)
	}
}

// settle counts an outcome and tells it. After the first error nothing more is
// handed over.
func (a *appending) settle(n uint64, bytes int64, first wpd.LSN, err error) {
	if errors.Is(err, wpd.ErrStored) {
		first, err = 0, nil
	}
	a.tally.settle(n, bytes, first, err)
	if err == nil && a.Streams.WantsObjects() {
		if err = a.Streams.Object(ackJSON{first, n}); err != nil {
			a.tally.fail(err)
		}
	}
	if err != nil {
		a.stop(err)
	}
}

// ackJSON tells of an acknowledged batch.
type ackJSON struct {
	FirstLSN wpd.LSN `json:"first_lsn"`
	Count    uint64  `json:"count"`
}

// outcome is the error that the command ends with: the first one in the order
// of the input.
func (a *appending) outcome(ctx, waiting context.Context, err error) error {
	c := a.tally.snapshot()
	switch {
	case err == nil && c.err == nil: // also if it was in the last moment
		return nil
	case errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err() // the user has interrupted the command, whatever became of the rest
	case waiting.Err() != nil && c.unknown > 0:
		return fmt.Errorf("%w: %w", wpd.ErrUncertain, context.Cause(waiting))
	case c.err != nil:
		return c.err
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, errStalled):
		return fmt.Errorf("%w: %w", wpd.ErrUnavailable, ended(ctx))
	}
	return err
}

// partly keeps an error from saying that nothing was done where entries were stored: a
// script that tries again on that would store them twice. Signals keep their exit codes.
func (a *appending) partly(err error) error {
	c := a.tally.snapshot()
	how := "; --producer and --resume find the place by themselves"
	if a.ofTopic && c.unknown > 0 {
		how = "; that can store the uncertain records twice, so look for them with wpd topic read first"
	} else if a.ofTopic {
		how = ""
	}
	switch {
	case err == nil, c.stored+c.unknown == 0, errors.Is(err, context.Canceled), exit.IsBrokenPipe(err):
		return err
	case errs.Has[*wpd.DataLossError](err):
		return exit.Advise(err, "append the lost entries again"+how)
	case c.stored == 0:
		return exit.WithCode(exit.Unknown, err)
	}
	code, try := exit.Classify(err)
	if code == exit.Unavailable || code == exit.Unknown {
		try = "go on behind what is stored" + how
	}
	return exit.Advise(exit.WithCode(exit.Unknown, fmt.Errorf("%w (%s), then: %w", exit.ErrPartial, a.noun(c.stored), err)), try)
}

// ended is why nothing more is waited for.
func ended(ctx context.Context) error {
	switch {
	case ctx.Err() == nil:
		return errStalled
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return errTimeout
	}
	return ctx.Err()
}
