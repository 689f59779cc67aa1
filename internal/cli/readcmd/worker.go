package readcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/entryformat"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/api"
)

// worker is one wpd read --subscription.
type worker struct {
	ref     api.SubscriptionRef
	work    wpd.WorkOptions
	exec    string // a shell command that gets the entries; empty: they go to stdout
	options RunOptions
	client  *wpd.Client
	working context.Context // ends at a signal, or with stop

	// stop ends the work as a signal does, and returns the error with which a handler gives its entry back.
	stop     func(cause error) error
	stdout   *readOutput // nil with a command
	commands runningCommands

	mu     sync.Mutex
	done   uint64
	failed map[entryID]bool // whose last attempt here has failed; nil in a follower, which has no result
}

// entryID names an entry among those of all logs.
type entryID struct {
	log wpd.LogID
	lsn wpd.LSN
}

// run works until nothing can be delivered, or, in a follower, until ctx ends.
func (w *worker) run(ctx context.Context, source wpd.Source) error {
	working, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	w.working = working
	w.stop = func(cause error) error {
		stop(cause)
		return context.Cause(working)
	}
	streams := &w.options.Streams
	streams.Err = output.Shared(streams.Err)
	if !w.options.Follow {
		w.failed = make(map[entryID]bool)
	}
	if w.exec != "" {
		streams.Out = output.Shared(streams.Out)
		defer w.commands.killAtSecondSignal()()
		defer context.AfterFunc(working, w.sayWaiting)()
	} else {
		w.stdout = w.newOutput(streams.Out)
		w.stdout.pipe = newCursorPipe(w.stdout.w, streams.Out)
		defer watchReaderOf(streams.Out, stop)()
	}
	w.work.Logger = output.Warnings(streams.Err)
	switch err := w.client.Subscription(w.ref.Name, source).Work(working, w.work, w.handle); {
	case err != nil:
		code, _ := exit.Classify(err) // without a code of its own, it would be reported as a mere interrupt if there was one
		return w.advise(exit.WithCode(code, err))
	case working.Err() != nil:
		return w.advise(context.Cause(working))
	case w.options.Follow:
		_, err := fmt.Fprintf(streams.Err, "%s: the log is closed, and all its entries are done\n", streams.Command)
		return err
	}
	return w.advise(w.checkNothingFailed(ctx))
}

// sayWaiting explains why the worker does not end at once.
func (w *worker) sayWaiting() {
	if n := w.commands.count(); n > 0 {
		streams := w.options.Streams
		fmt.Fprintf(streams.Err, "%s: waiting for %s to finish; a second signal ends at once\n", streams.Command, output.Plural(n, "command"))
	}
}

// handle is the handler of Subscription.Work.
func (w *worker) handle(ctx context.Context, job wpd.Job) (err error) {
	if w.exec == "" {
		err = w.print(ctx, job)
	} else {
		err = w.runCommand(ctx, job)
	}
	if err != nil && w.stdoutIsGone() { // that is not the entry's fault, and all others would fail too
		return w.stop(syscall.EPIPE)
	}
	w.record(job, err)
	if err != nil && !errors.Is(err, context.Cause(w.working)) {
		fmt.Fprintf(w.options.Streams.Err, "warning: attempt %d at LSN %d of log %s has failed: %s\n", job.Attempt, job.LSN, job.Log, output.OneLine(err.Error()))
	}
	return err
}

func (w *worker) stdoutIsGone() bool {
	gauge := gaugeOf(w.options.Streams.Out)
	return gauge != nil && gauge.readerIsGone()
}

// record counts an attempt that has ended with err.
func (w *worker) record(job wpd.Job, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	id := entryID{job.LogID, job.LSN}
	if err == nil {
		w.done++
		delete(w.failed, id)
	} else if w.failed != nil {
		w.failed[id] = true
	}
}

// print writes an entry to stdout, and waits until it has left a pipe. It ends the work if stdout can take no more entries.
func (w *worker) print(ctx context.Context, job wpd.Job) error {
	out := w.stdout
	err := w.write(ctx, out, job)
	if err != nil && !out.values.begun && out.w.Flush() == nil { // a large value could not be opened, and stdout has nothing of it
		return err
	}
	if err == nil {
		err = out.pipe.publish()
	}
	if err == nil { // also after the lease has ended, because the entry is in the pipe all the same
		err = out.pipe.drain(context.WithoutCancel(ctx))
	}
	if err != nil && out.values.begun && out.values.failed != 0 {
		err = fmt.Errorf("the output ends inside %s: %w", out.values.describe(job.LSN), err)
	}
	if err != nil {
		return w.stop(err)
	}
	return nil
}

// newOutput returns an output that writes entries to stdout or to a command.
func (w *worker) newOutput(to io.Writer) *readOutput {
	options := w.options
	options.Streams.Out = to
	out := newReadOutput(&options)
	out.progress = &output.Progress{}
	out.entries = entryformat.NewWriter(out.w, options.Format, false)
	out.entries.Separator = options.Separator
	lineForCommand := w.exec != "" && options.Format == "lines" // its environment names the log
	if w.ref.Prefix != "" && !lineForCommand {
		out.entries.Source = &jsonlines.Source{}
	}
	return out
}

// write writes an entry, or the large value that it stands for, and flushes the output.
func (w *worker) write(ctx context.Context, out *readOutput, job wpd.Job) error {
	out.values = largeValues{log: job.Log}
	if out.entries.Source != nil {
		*out.entries.Source = jsonlines.Source{Log: job.Log, LogID: job.LogID}
	}
	if _, large := job.LargeValue(); large {
		log, err := out.openLog(ctx, w.client, job.Log, job.LogID)
		if err != nil {
			return err
		}
		out.takeValuesFrom(ctx, log)
	}
	if err := out.write([]wpd.Entry{job.Entry}); err != nil {
		return err
	}
	return out.w.Flush()
}

// checkNothingFailed returns the result of a worker that has ended because nothing can be delivered.
func (w *worker) checkNothingFailed(ctx context.Context) error {
	s, err := w.client.Service().Subscription(ctx, w.ref)
	if err != nil {
		return fmt.Errorf("look for stuck entries: %w", err)
	}
	if len(w.failed) == 0 && s.Stuck == 0 {
		if s.Waiting != "" {
			return fmt.Errorf("%s done here, and %v waits: %s", output.Entries(w.done), w.ref, output.OneLine(s.Waiting))
		}
		if s.Leased > 0 {
			_, err = fmt.Fprintf(w.options.Streams.Err, "%s: entries that other workers have are left; they come again if a lease ends\n", w.options.Streams.Command)
		}
		return err
	}
	why := fmt.Sprintf("%s done and %s failed here; %v has %s stuck",
		output.Entries(w.done), output.Count(len(w.failed)), w.ref, output.Entries(s.Stuck))
	if s.Stuck == 0 && s.Config.DeadLetters != "" {
		return exit.Advise(errors.New(why), output.ShellWords("wpd", "read", s.Config.DeadLetters, "-o", "json")+" prints the dead letters with their errors")
	}
	return exit.Advise(errors.New(why), cmdline.SubscriptionCommand("show", w.ref)+" prints the errors; a worker gets each entry again after its delay")
}

func (w *worker) advise(err error) error {
	switch code, _ := exit.Classify(err); {
	case code == exit.Unavailable && w.done > 0: // a script must not think that nothing was done
		err = fmt.Errorf("handled %s, then: %w", output.Entries(w.done), err)
		return exit.Advise(exit.WithCode(exit.Unknown, err), "the same command goes on; the last entries may come again")
	case errors.Is(err, wpd.ErrNotFound):
		return exit.AdviseByDefault(err, "wpd subscription list and wpd log list show what is there")
	}
	return err
}
