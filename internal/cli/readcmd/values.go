package readcmd

import (
	"context"
	"fmt"
	"io"
	"iter"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/retries"
)

// largeValues is how a read gets the bytes of large values, and what became of them.
type largeValues struct {
	// copy opens a value and passes it to write, which it does not call if the value cannot be opened.
	// nil: the read takes no large values.
	copy         func(e wpd.Entry, write func(copyTo func(io.Writer) error) error) error
	skipsTrimmed bool    // a value whose beginning is trimmed is only worth a warning
	skipsLost    bool    // the read goes on after a value that has lost a part, even if it has met no loss before
	failed       wpd.LSN // the value that has ended the read; 0: none
	begun        bool    // the output may have a part of it
	log          string  // of the current value, if the read has several
}

// describe names the value at an LSN in a message.
func (v *largeValues) describe(lsn wpd.LSN) string {
	if v.log != "" {
		return fmt.Sprintf("the large value at LSN %d of log %s", lsn, v.log)
	}
	return fmt.Sprintf("the large value at LSN %d", lsn)
}

// startsAtWhatIsLeft reports whether the user has asked for no entry that is trimmed. Retention
// cuts through values as a matter of course, and that must not fail each such read.
func (s *RunOptions) startsAtWhatIsLeft() bool {
	if s.Backward {
		return s.To == 0
	}
	return s.From.Kind != cmdline.PlaceLSN && s.From.Kind != cmdline.PlaceTail
}

// takeValuesFrom makes the read stream large values through a node.
func (o *readOutput) takeValuesFrom(ctx context.Context, log *wpd.Log) {
	o.values.copy = func(e wpd.Entry, write func(func(io.Writer) error) error) error {
		var value *wpd.ValueReader
		err := o.outlastOutage(ctx, func() (err error) {
			value, err = log.OpenValue(ctx, e.LSN)
			return err
		})
		if err != nil {
			return err
		}
		defer value.Close() //nolint:errcheck // it only frees
		return write(func(w io.Writer) error {
			return o.outlastOutage(ctx, func() error {
				_, err := value.WriteTo(w)
				return err
			})
		})
	}
}

// openLog returns the log of a large value, in a read that has several logs.
func (o *readOutput) openLog(ctx context.Context, client *wpd.Client, name string, id wpd.LogID) (log *wpd.Log, _ error) {
	err := o.outlastOutage(ctx, func() (err error) {
		log, err = client.Log(ctx, name)
		return err
	})
	if err == nil && log.ID() != id { // the name belongs to a newer log
		return nil, wpd.ErrDeleted
	}
	return log, err
}

// outlastOutage repeats f while the server is away, if the read follows.
func (o *readOutput) outlastOutage(ctx context.Context, f func() error) error {
	for {
		err := f()
		if !o.options.Follow || !retries.Outage.Retries(err) {
			return err
		}
		if err := o.unavailable(ctx, err); err != nil {
			return err
		}
	}
}

// takeValuesFromBucket is takeValuesFrom without a node.
func (o *readOutput) takeValuesFromBucket(ctx context.Context, b *offline.Bucket, l *offline.Log) {
	o.values.copy = func(e wpd.Entry, write func(func(io.Writer) error) error) error {
		value, _ := largevalue.Of(e.Headers)
		stored := largevalue.Stored{Value: value, Log: l.ID, LSN: e.LSN}
		if err := stored.Check(); err != nil {
			return err
		}
		if value.First < l.First {
			return fmt.Errorf("the large value at LSN %d: %w", e.LSN, &wpd.TrimmedError{LSN: value.First, First: l.First})
		}
		next, stop := iter.Pull2(b.Read(ctx, l, offline.ReadOptions{From: value.First, To: e.LSN}))
		defer stop()
		content := largevalue.NewReader(stored, func() (fragment.Entry, error) {
			e, err, ok := next()
			if !ok {
				return fragment.Entry{}, io.EOF
			}
			return fragment.Entry{Headers: e.Headers, Data: e.Data}, err
		})
		return write(func(w io.Writer) error {
			_, err := content.WriteTo(w)
			return err
		})
	}
}

// leaveChunksOutOfLast changes a read of the last entries of a bucket's log so that chunks do not count.
func leaveChunksOutOfLast(ctx context.Context, b *offline.Bucket, l *offline.Log, o *offline.ReadOptions) error {
	if o.Last == 0 {
		return nil
	}
	start, err := largevalue.Last(o.Last, func(n uint64, visit func(wpd.LSN, []wpd.Header)) error {
		for e, err := range b.Read(ctx, l, offline.ReadOptions{Last: n}) {
			if err == nil {
				visit(e.LSN, e.Headers)
			} else if !errs.Has[*wpd.DataLossError](err) { // the read itself reports a loss
				return err
			}
		}
		return nil
	})
	if start != 0 {
		o.From = start
		o.Last = 0
	}
	return err
}

// writeLarge writes an entry that stands for a large value.
func (o *readOutput) writeLarge(e wpd.Entry) error {
	v := &o.values
	v.begun = false
	var err error
	if v.skipsLost || o.losses > 0 { // the output cannot take back the beginning of a value, so it is checked first
		err = v.copy(e, func(copyTo func(io.Writer) error) error { return copyTo(io.Discard) })
		if errs.Has[*wpd.DataLossError](err) {
			return o.lost(fmt.Errorf("%s is left out: %w", v.describe(e.LSN), err))
		}
	}
	if err == nil {
		err = v.copy(e, func(copyTo func(io.Writer) error) error {
			v.begun = true
			return o.entries.WriteValue(e, copyTo)
		})
	}
	switch {
	case err == nil:
		size, _ := e.LargeValue()
		o.bytes += size
		o.count++
	case v.skipsTrimmed && !v.begun && errs.Has[*wpd.TrimmedError](err):
		o.progress.Clear()
		_, err = fmt.Fprintf(o.streams.Err, "warning: %s is left out, because its beginning is trimmed\n", v.describe(e.LSN))
	default:
		v.failed = e.LSN
	}
	return err
}

// adviseOnValue explains the error of a read that has ended at a large value. resume says how to go on at an LSN.
func (o *readOutput) adviseOnValue(err error, resume func(wpd.LSN) string) error {
	v := &o.values
	if v.begun {
		err = fmt.Errorf("the output ends inside the large value at LSN %d: %w", v.failed, err)
	}
	before, after := v.failed, v.failed+1
	if o.options.Backward {
		before, after = after, before
	}
	if errs.Has[*wpd.TrimmedError](err) || errs.Has[*wpd.DataLossError](err) {
		return exit.Advise(err, resume(after)+" goes on after the value")
	}
	if code, _ := exit.Classify(err); code == exit.Unavailable && (v.begun || o.count > 0) {
		err = exit.WithCode(exit.Unknown, err) // a script must not think that nothing was printed
	}
	return exit.Advise(err, resume(before)+" goes on at the start of the value")
}
