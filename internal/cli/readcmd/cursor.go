package readcmd

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/entryformat"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
)

const (
	// groupBytes ends a group of entries, whatever --batch allows.
	groupBytes = 4 << 20
	// commitEvery is how often a read commits, besides after each run of a command.
	commitEvery = 250 * time.Millisecond
	// lastCommitPatience bounds the commit of what was done before an interrupt or an error.
	lastCommitPatience = 10 * time.Second
)

// cursorOptions says which cursor a read moves, and where its entries go.
type cursorOptions struct {
	Name     string
	Exec     string // a shell command that gets the entries; empty: they go to stdout
	Batch    uint64 // the most entries that are handed over at once; at least 1
	SkipLost bool   // move past lost entries instead of stopping at them
}

// cursorRead is one wpd read --cursor: the read of a log, with a commit after each page.
type cursorRead struct {
	nodeLog // starts where the cursor stood at first
	cursor  cursorOptions
	options *RunOptions
	r       *wpd.CursorReader

	done      atomic.Uint64 // the entries before this LSN are handed over, or do not match
	commits   sync.Mutex    // guards committed
	committed wpd.LSN

	gathering bool // the reader has returned entries that are not handed over yet
}

// readFromCursor hands over the entries of a log from a cursor on, and moves the cursor behind them.
// The start in s counts only if the cursor does not exist yet.
func readFromCursor(ctx context.Context, log *wpd.Log, cursor cursorOptions, s *RunOptions) (err error) {
	c := &cursorRead{cursor: cursor, options: s}
	c.nodeLog = nodeLog{out: newReadOutput(s), log: log, stopsAtLoss: !cursor.SkipLost}
	if cursor.Exec == "" { // a command could not tell a value that breaks off from a whole one
		c.out.takeValuesFrom(ctx, log)
		c.out.pipe = newCursorPipe(c.out.w, s.Streams.Out)
	}
	s.catchUp(ctx, log)
	opts := append(s.readerOptions(c.out), api.BeforeFetch(c.notePassed))
	if cursor.SkipLost {
		opts = append(opts, wpd.SkipLost())
		c.out.values.skipsLost = true
	}
	if c.r, err = log.CursorReader(ctx, cursor.Name, s.From.Position(), opts...); err != nil {
		return c.advise(err)
	}
	defer c.r.Close() //nolint:errcheck // it only frees
	defer c.out.progress.Clear()
	c.reader = c.r.Reader
	c.start = c.reader.Position()
	c.committed = c.start
	if err := c.run(ctx); err != nil {
		c.out.summarize()
		return c.advise(err)
	}
	c.noteTransactionAt(ctx, c.reader.Position())
	// A cleaning during the read counts as an earlier one, because the cursor's next read gets the newer values.
	c.began = time.Now()
	return c.out.finish(ctx, &c.nodeLog, nil)
}

// run reads, and commits what was handed over, also after an error.
func (c *cursorRead) run(ctx context.Context) error {
	reading, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var background sync.WaitGroup
	if c.cursor.Exec == "" && c.options.Follow {
		defer watchReaderOf(c.options.Streams.Out, cancel)()
	}
	background.Go(func() {
		for retry.Sleep(reading, commitEvery) == nil {
			if err := c.commit(reading); err != nil {
				cancel(err)
			}
		}
	})
	err := c.readWith(reading, c.group, func(p page) error { return c.take(reading, p) })
	err = cmp.Or(err, c.out.pipe.drain(reading))
	cancel(nil)
	background.Wait()
	last, stop := context.WithTimeout(context.WithoutCancel(ctx), lastCommitPatience)
	defer stop()
	failed := c.commit(last)
	if failed != nil && ctx.Err() != nil { // without a code of its own, it would be reported as a mere interrupt
		code, _ := exit.Classify(failed)
		return exit.WithCode(code, failed)
	}
	return cmp.Or(err, failed)
}

// commit commits what was handed over, and has left the pipe. Only a follower outlasts a server that goes away.
func (c *cursorRead) commit(ctx context.Context) error {
	c.commits.Lock()
	defer c.commits.Unlock()
	next, _, err := c.out.pipe.limit(wpd.LSN(c.done.Load()))
	if err != nil || next <= c.committed {
		return err
	}
	try := func() error { return c.r.CommitTo(ctx, next) }
	if c.options.Follow {
		err = retries.FollowerCommit.Call(ctx, try)
	} else {
		err = try()
	}
	if err != nil {
		return fmt.Errorf("commit cursor %s at LSN %d: %w", c.cursor.Name, next, err)
	}
	c.committed = next
	return nil
}

// take hands over a page, and marks it for the next commit.
func (c *cursorRead) take(ctx context.Context, p page) error {
	if c.out.warn() {
		fmt.Fprintf(c.options.Streams.Err, "the cursor also moves past entries that do not match; wpd cursor set %s %s %d undoes this read\n", c.options.Name, c.cursor.Name, c.start)
	}
	for part := range slices.Chunk(p.entries, int(min(c.cursor.Batch, math.MaxInt32))) {
		if ctx.Err() != nil {
			break
		}
		if err := c.handOver(ctx, part); err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if p.loss != nil {
		if err := c.out.lost(p.loss); err != nil {
			return err
		}
	}
	if p.next != 0 {
		c.done.Store(uint64(p.next))
	}
	return nil
}

// matches returns the next entries that match, which may be none. While the filter has a new warning that later
// entries may withdraw, it reads on, so that the cursor does not move yet.
func (c *cursorRead) matches(ctx context.Context) ([]wpd.Entry, error) {
	for {
		entries, err := c.r.NextBatch(ctx)
		c.out.warnings = c.r.Warnings()
		mayBeWithdrawn := len(entries) == 0 && !c.atTail() && len(c.out.unwarned()) > 0
		if err != nil || !mayBeWithdrawn {
			return entries, err
		}
	}
}

// group returns the entries that are there without waiting at the tail. The error comes after them.
func (c *cursorRead) group(ctx context.Context) (entries []wpd.Entry, err error) {
	if c.options.Where != "" { // Next would wait for a match
		return c.matches(ctx)
	}
	defer func() { c.gathering = false }()
	rest := ctx
	for size := 0; uint64(len(entries)) < c.cursor.Batch && size < groupBytes; {
		e, err := c.r.Next(rest)
		if errors.Is(err, context.DeadlineExceeded) && rest.Err() != nil && ctx.Err() == nil {
			break
		} else if err != nil {
			return entries, err
		}
		if len(entries) == 0 && c.options.Follow { // only a marker or an open transaction may lie before the tail
			var cancel context.CancelFunc
			rest, cancel = context.WithTimeout(ctx, 250*time.Millisecond)
			defer cancel()
		}
		c.gathering = true
		entries = append(entries, e)
		size += len(e.Data)
		if c.atTail() {
			break
		}
	}
	return entries, nil
}

// notePassed lets the cursor pass markers and aborted entries while the reader waits for the first entry of a group.
func (c *cursorRead) notePassed(next wpd.LSN) {
	if !c.gathering {
		c.done.Store(uint64(next))
	}
}

func (c *cursorRead) handOver(ctx context.Context, entries []wpd.Entry) (err error) {
	if c.cursor.Exec != "" {
		err = c.runCommand(entries)
	} else if err = causeIfDone(ctx, c.out.write(entries)); err == nil {
		err = c.out.w.Flush()
	}
	if err := c.out.pipe.publish(); err != nil {
		return err
	}
	failed := slices.IndexFunc(entries, func(e wpd.Entry) bool { return e.LSN == c.out.values.failed })
	if failed > 0 && c.out.w.Flush() == nil { // the entries before a large value that failed are handed over
		c.done.Store(uint64(entries[failed-1].LSN + 1))
	}
	if err != nil {
		return err
	}
	c.done.Store(uint64(entries[len(entries)-1].LSN + 1))
	if c.cursor.Exec != "" {
		return causeIfDone(ctx, c.commit(ctx)) // if ctx is done, run commits again and reports a failure
	}
	return nil
}

// runCommand runs the command of --exec to its end, also after an interrupt: a success must be committed.
func (c *cursorRead) runCommand(entries []wpd.Entry) error {
	c.warnOfNewlines(entries)
	var input bytes.Buffer
	w := bufio.NewWriter(&input)
	encoder := entryformat.NewWriter(w, c.options.Format, false)
	encoder.Separator = c.options.Separator
	for _, e := range entries {
		if err := encoder.Write(&e); err != nil {
			return err
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	from, to := entries[0].LSN, entries[len(entries)-1].LSN+1
	command := exec.Command("sh", "-c", c.cursor.Exec)
	command.Stdin = &input
	command.Stdout = c.options.Streams.Out
	command.Stderr = c.options.Streams.Err
	command.Env = append(os.Environ(), "CURSOR_LOG="+c.options.Name, "CURSOR_NAME="+c.cursor.Name, fmt.Sprintf("CURSOR_FROM=%d", from), fmt.Sprintf("CURSOR_TO=%d", to))
	if err := command.Run(); err != nil {
		return exit.Advise(fmt.Errorf("the command failed for the LSNs [%d, %d): %v", from, to, err),
			fmt.Sprintf("the next read gets these entries again; wpd cursor set %s %s %d skips them", c.options.Name, c.cursor.Name, to))
	}
	c.out.count += uint64(len(entries))
	return nil
}

// warnOfNewlines says before each run of the command that it will see more lines than entries.
func (c *cursorRead) warnOfNewlines(entries []wpd.Entry) {
	if c.options.Format != "lines" {
		return
	}
	split := slices.DeleteFunc(slices.Clone(entries), func(e wpd.Entry) bool { return bytes.IndexByte(e.Data, '\n') < 0 })
	if len(split) == 0 {
		return
	}
	which := fmt.Sprintf("the entry at LSN %d", split[0].LSN)
	if len(split) > 1 {
		which += fmt.Sprintf(" and %d more", len(split)-1)
	}
	c.out.progress.Clear()
	fmt.Fprintf(c.options.Streams.Err, "warning: the command gets %s as several lines; --format json or --format length keeps entries apart\n", which)
}

func (c *cursorRead) advise(err error) error {
	beyond, _ := errors.AsType[*wpd.BeyondTailError](err)
	large, _ := errors.AsType[*wpd.LargeValueError](err)
	setTo := func(at wpd.LSN) string {
		return fmt.Sprintf("wpd cursor set %s %s %d", c.options.Name, c.cursor.Name, at)
	}
	switch code, _ := exit.Classify(err); {
	case large != nil:
		return exit.Advise(err, fmt.Sprintf("--exec takes no large values: read it with wpd read %s --from %d --limit 1 --format raw, then pass it with %s",
			c.options.Name, large.LSN, setTo(large.LSN+1)))
	case c.out.values.failed != 0:
		return c.out.adviseOnValue(err, setTo)
	case beyond != nil && beyond.Restored:
		return exit.Advise(exit.WithCode(exit.DataLoss, err), "the same command goes on at the cursor as the backup has it")
	case errs.Has[*wpd.TrimmedError](err):
		return exit.Advise(err, fmt.Sprintf("wpd cursor set %s %s earliest skips the trimmed entries", c.options.Name, c.cursor.Name))
	case errs.Has[*wpd.MissedDeletionsError](err):
		return exit.Advise(err, fmt.Sprintf("wpd cursor set %s %s earliest starts anew, but below feature level 9 run wpd cluster upgrade first; "+
			"--strict=false goes on", c.options.Name, c.cursor.Name))
	case errs.Has[*wpd.DataLossError](err):
		return exit.Advise(err, "the cursor stays before these entries; wpd verify says what to repair, and --skip-lost gives them up")
	case errs.Has[*wpd.FencedError](err):
		return exit.Advise(err, "a cursor has one reader at a time; give each consumer its own, or let them share the entries with wpd read --subscription")
	case code == exit.Unknown:
		return exit.Advise(err, "the same command goes on at the cursor; the last entries may come again")
	case code == exit.Unavailable && c.out.count > 0:
		return exit.Advise(exit.WithCode(exit.Unknown, &partialReadError{c.out.noun(c.out.count), err}), "the same command goes on at the cursor")
	}
	return err
}
