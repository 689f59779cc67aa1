package readcmd

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/entryformat"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
)

// readOutput is where the entries go that wpd read reads, and what it has to
// say about it.
type readOutput struct {
	options  *RunOptions
	streams  output.Streams
	w        *bufio.Writer
	entries  *entryformat.Writer
	progress *output.Progress

	subject string       // what is read, such as "log orders"
	isTopic bool         // entries are written as records, and messages name offsets
	record  bytes.Buffer // reused to encode each record

	warnings, warned []string // of the filter: the current ones, and those that were printed

	tracked    api.Deletions   // by the reader
	history    api.HistoryMark // likewise; zero in a read with a cursor, or of a bucket
	held       bool            // the reader has ended at an open transaction
	incomplete error           // why a strict read fails at its end
	lastNote   func()          // says what comes after the summary; may be nil

	pipe     *cursorPipe // nil: no cursor waits for the reader of a pipe
	values   largeValues
	position string // in a read of a prefix: where it goes on, with all entries before it written

	counts wpd.FilterCounts
	count  uint64
	bytes  int64
	losses int
	said   time.Time // of the progress
	byTime bool      // the read starts at a time, which an LSN can't replace before the first entry
	away   bool      // the server is, and that was told
}

func newReadOutput(s *RunOptions) *readOutput {
	w := bufio.NewWriterSize(s.Streams.Out, 256<<10)
	entries := entryformat.NewWriter(w, s.Format, s.wholeOutput())
	entries.Separator = s.Separator
	return &readOutput{
		options:  s,
		streams:  s.Streams,
		w:        w,
		entries:  entries,
		progress: s.newProgress(),
		subject:  "log " + s.Name,
		byTime:   s.From.Kind == cmdline.PlaceTime,
	}
}

// noun returns a number of entries or records, in words.
func (o *readOutput) noun(n uint64) string {
	if o.isTopic {
		return output.Records(n)
	}
	return output.Entries(n)
}

// write writes entries of a log.
func (o *readOutput) write(entries []wpd.Entry) error {
	for i := range entries {
		e := &entries[i]
		if err := o.writeEntry(e); err != nil {
			return err
		}
		o.pipe.note(e.LSN)
	}
	o.sayProgress()
	return nil
}

func (o *readOutput) writeEntry(e *wpd.Entry) error {
	if _, large := e.LargeValue(); large {
		return o.writeLarge(*e)
	}
	if err := o.entries.Write(e); err != nil {
		return err
	}
	o.bytes += int64(len(e.Data))
	o.count++
	return nil
}

func (o *readOutput) sayProgress() {
	if now := time.Now(); now.Sub(o.said) > 100*time.Millisecond {
		o.said = now
		c := o.counts
		if o.options.Filter != nil {
			o.progress.Say("matched %s of %s, %s", output.Count(c.Matched), o.noun(c.Scanned), output.Size(int64(c.ScannedBytes)))
		} else {
			o.progress.Say("read %s, %s", o.noun(o.count), output.Size(o.bytes))
		}
	}
}

// lost tells of entries that can't be read.
func (o *readOutput) lost(err error) error {
	o.losses++
	if err := o.w.Flush(); err != nil {
		return err
	}
	o.progress.Clear()
	_, err = fmt.Fprintf(o.streams.Err, "%s: %v\n", o.streams.Command, err)
	return err
}

// closed tells why a follower ends.
func (o *readOutput) closed() error {
	if err := o.w.Flush(); err != nil {
		return err
	}
	o.progress.Clear()
	_, err := fmt.Fprintf(o.streams.Err, "%s: the log is closed, so no more entries will come\n", o.streams.Command)
	return err
}

// unavailable waits a moment before it is tried again.
func (o *readOutput) unavailable(ctx context.Context, err error) error {
	if !o.away {
		fmt.Fprintf(o.streams.Err, "%s: %v; trying on\n", o.streams.Command, err)
	}
	o.away = true
	return retries.Outage.Sleep(ctx, 0)
}

// conclude writes what is left, and returns the error that the command ends with:
// err, or that entries are lost. stopped tells how far the read got.
func (o *readOutput) conclude(err error, stopped func(error) error) error {
	o.progress.Clear()
	flushErr := o.w.Flush()
	if s := o.options; s.CountOnly && (err == nil || s.Follow) { // a follower has no other end
		flushErr = o.printCount()
	}
	switch {
	case exit.IsBrokenPipe(flushErr):
		return flushErr
	case exit.IsBrokenPipe(err):
		return err
	}
	o.summarize()
	switch {
	case flushErr != nil && errors.Is(err, flushErr): // it is not known how much stdout has taken, so no position is named
		return err
	case flushErr != nil:
		return errors.Join(err, flushErr)
	case err != nil:
		return stopped(err)
	case o.losses > 0:
		why := fmt.Sprintf("%s: %s could not be read", o.subject, output.Plural(o.losses, "range"))
		if o.options.CountOnly {
			why += ", and the count includes any large value that has lost a part there"
		}
		return exit.Advise(exit.WithCode(exit.DataLoss, errors.New(why)), "wpd verify says what is damaged; all around it was read")
	}
	return o.incomplete
}

// stoppedInLog is source.stopped for a log. next is the LSN that would have come next.
func (o *readOutput) stoppedInLog(next wpd.LSN, err error) error {
	said := o.done()
	if o.values.failed != 0 {
		o.history = api.HistoryMark{} // the advice names LSNs of the value, and not the reader's position
		fmt.Fprintln(o.streams.Err, said)
		return o.adviseOnValue(err, o.resume)
	}
	beyond, _ := errors.AsType[*wpd.BeyondTailError](err)
	switch trimmed, ok := errors.AsType[*wpd.TrimmedError](err); {
	case beyond != nil && beyond.Restored && !o.options.Backward:
		o.history = api.HistoryMark{} // it is of the lost entries
		err = exit.Advise(exit.WithCode(exit.DataLoss, err), o.resume(beyond.Tail)+" starts at the first new entry")
	case ok && o.options.Backward: // no older entry is left
	case ok:
		o.history = api.HistoryMark{} // no entry before the new start is left
		err = exit.Advise(err, o.resume(trimmed.First)+" starts at the first LSN left")
	case errors.Is(err, wpd.ErrNotFound):
		err = exit.Advise(err, "wpd log list shows the logs that exist; a new log of the same name starts at LSN 1")
	case beyond != nil, api.IsOtherHistory(err), errs.Has[*wpd.MissedDeletionsError](err), o.byTime && o.count == 0 && o.counts.Scanned == 0:
	default:
		said += "; to go on: " + o.resume(next)
	}
	fmt.Fprintln(o.streams.Err, said)
	return o.partly(next, err)
}

// done says how much was read.
func (o *readOutput) done() string {
	if o.options.CountOnly {
		return "counted " + o.noun(o.counts.Matched)
	}
	return "read " + o.noun(o.count)
}

// resume says how to read on at an LSN.
func (o *readOutput) resume(at wpd.LSN) string {
	from := fmt.Sprintf("--from %d%s%s", at, o.tracked.Ending(at), o.history.Ending(at))
	if o.options.IsTail {
		command := fmt.Sprintf("wpd read %s --follow %s", o.options.Name, from)
		if o.options.Where != "" {
			command += " " + output.ShellWords("--where", o.options.Where)
		}
		if o.options.CountOnly {
			command += " --count"
		}
		return command
	}
	return from
}

// partly keeps an error from saying that nothing was done after entries were printed: a
// script that tries again on that would get them twice.
func (o *readOutput) partly(next wpd.LSN, err error) error {
	return o.partlyThen(o.resume(next), err)
}

// partlyThen is partly with the flags that resume the read.
func (o *readOutput) partlyThen(resume string, err error) error {
	if code, _ := exit.Classify(err); code != exit.Unavailable || o.count == 0 {
		return err
	}
	return exit.Advise(exit.WithCode(exit.Unknown, &partialReadError{o.noun(o.count), err}), resume+" goes on behind them")
}

// partialReadError ended a read that had printed entries.
type partialReadError struct {
	printed string
	err     error
}

func (e *partialReadError) Error() string {
	return fmt.Sprintf("printed %s, then: %v", e.printed, e.err)
}

func (e *partialReadError) Unwrap() []error { return []error{exit.ErrPartial, e.err} }
