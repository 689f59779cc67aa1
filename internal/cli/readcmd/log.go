package readcmd

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
)

// readFromLog writes the entries of a log, from a server or from a node in this process. At the
// end it calls disconnect, whose error must not hide that entries were written.
func readFromLog(ctx context.Context, log *wpd.Log, disconnect func() error, s *RunOptions) (err error) {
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
	s.catchUp(ctx, log)
	l := &nodeLog{out: out, log: log, began: time.Now()}
	out.history = s.From.History
	opts := append(s.readerOptions(out), api.WithHistory(&out.history))
	if l.reader, err = log.Reader(ctx, s.From.Position(), opts...); err != nil {
		return err
	}
	defer l.reader.Close() //nolint:errcheck // nothing was written
	defer out.progress.Clear()
	l.start = l.reader.Position()
	err = out.run(ctx, l)
	next = l.reader.Position()
	return err
}

// nodeLog is the source of a log at a node.
type nodeLog struct {
	out    *readOutput
	log    *wpd.Log
	reader *wpd.Reader

	start wpd.LSN
	began time.Time // a later cleaning has overtaken the read

	stopsAtLoss bool
}

// atTail reports whether the reader has returned all entries that it knows of.
func (l *nodeLog) atTail() bool {
	tail, _ := l.reader.Tail()
	return l.reader.Position() >= tail
}

func (l *nodeLog) read(ctx context.Context, take func(page) error) error {
	return causeIfDone(ctx, l.readWith(ctx, l.reader.NextBatch, take))
}

// readWith is read with a function that gets the reader's next entries, and the error that comes after them.
// It outlasts a server that goes away only if the read follows.
func (l *nodeLog) readWith(ctx context.Context, fetch func(context.Context) ([]wpd.Entry, error), take func(page) error) error {
	out, follow := l.out, l.out.options.Follow
	for {
		entries, err := fetch(ctx)
		out.counts, out.warnings = l.reader.Counts(), l.reader.Warnings()
		p := page{entries: entries, caughtUp: follow && l.atTail(), mayWait: follow}
		ended := errors.Is(err, io.EOF)
		closed := errors.Is(err, wpd.ErrLogClosed)
		if !l.stopsAtLoss && errs.Has[*wpd.DataLossError](err) {
			p.loss = err
		}
		if err == nil || ended || closed || p.loss != nil {
			p.next = l.reader.Position()
		}
		if err := take(p); err != nil {
			return err
		}
		switch {
		case err == nil:
			out.away = false
		case p.loss != nil:
		case ended:
			return nil
		case closed:
			return out.closed()
		case follow && retries.Outage.Retries(err) && ctx.Err() == nil:
			if err := out.unavailable(ctx, err); err != nil {
				return err
			}
		default:
			return err
		}
	}
}

func (l *nodeLog) checkEnd(ctx context.Context) error {
	if l.out.options.Backward { // the reader has checked the start, where such a read may lack entries
		l.noteTransactionAt(ctx, l.start)
		return nil
	}
	err := l.checkBound(ctx)
	if err == nil && !l.out.options.Follow {
		l.noteTransactionAt(ctx, l.reader.Position())
	}
	return err
}

// noteTransactionAt makes the read end with a note if an open transaction has held it back, at an LSN.
func (l *nodeLog) noteTransactionAt(ctx context.Context, lsn wpd.LSN) {
	if !l.out.held || l.out.options.isDefaultLevel() { // that level has waited for all but those that began after the read
		return
	}
	l.out.lastNote = func() { l.out.noteTransaction(ctx, l.log, lsn) }
}

func (l *nodeLog) stopped(err error) error { return l.out.stoppedInLog(l.reader.Position(), err) }

// causeIfDone replaces an error with the cause of ctx if that is done. The client reports a
// cancelled call as unavailable, which would give an interrupt the exit code of an outage.
func causeIfDone(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}
