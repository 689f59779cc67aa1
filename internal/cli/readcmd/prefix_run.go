package readcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/entryformat"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
)

// idlePositionEvery limits the position lines of a follower while only other logs move its position.
const idlePositionEvery = 20 * time.Second

// readFromPrefix writes the entries of all logs whose names begin with s.Name. from is a wpd.PrefixOptions.From.
// At the end it calls disconnect, whose error must not hide that entries were written.
func readFromPrefix(ctx context.Context, client *wpd.Client, disconnect func() error, from string, s *RunOptions) (err error) {
	p := &nodePrefix{out: newPrefixOutput(s), client: client}
	defer func() {
		closeErr := disconnect()
		if err == nil {
			closeErr = p.out.partlyThen(p.resume(), closeErr)
		}
		err = errors.Join(err, closeErr)
	}()
	if s.Follow {
		var cancel context.CancelCauseFunc
		ctx, cancel = context.WithCancelCause(ctx)
		defer cancel(nil)
		defer watchReaderOf(s.Streams.Out, cancel)()
	}
	// No position lies just behind a value. So a read that resumes must get past a broken one, or it would stop there for ever.
	p.out.values.skipsLost = from != wpd.PrefixEarliest && from != wpd.PrefixTail
	options := wpd.PrefixOptions{From: from, Follow: s.Follow, AllowStale: s.AllowStale, AllowIncomplete: !s.Strict, PageEndAfter: s.Limit}
	if p.reader, err = client.ReadPrefix(ctx, s.Name, options); err != nil {
		return causeIfDone(ctx, err)
	}
	defer p.reader.Close() //nolint:errcheck // nothing was written
	defer p.out.progress.Clear()
	p.out.position = p.reader.Position()
	return p.out.run(ctx, p)
}

func newPrefixOutput(s *RunOptions) *readOutput {
	o := newReadOutput(s)
	o.subject = fmt.Sprintf("prefix %q", s.Name)
	o.entries = entryformat.NewWriter(o.w, s.Format, false) // lines that begin with a name never restore an input file
	o.entries.Separator = s.Separator
	o.entries.Source = &jsonlines.Source{}
	return o
}

// nodePrefix is the source of all logs under a prefix. Only the end of a page has a position, so out.position moves
// once a page is written whole.
type nodePrefix struct {
	out    *readOutput
	client *wpd.Client
	reader *wpd.PrefixReader

	caughtUp bool
	passed   uint64 // entries that were written or counted before out.position

	printed     jsonlines.PrefixPosition // the last position on stdout
	printedTime time.Time
	notices     jsonlines.PrefixNotices // of the whole pages since then

	saidRepeats bool
}

func (p *nodePrefix) read(ctx context.Context, take func(page) error) error {
	return causeIfDone(ctx, p.readPages(ctx, take))
}

// readPages outlasts a server that goes away only if the read follows.
func (p *nodePrefix) readPages(ctx context.Context, take func(page) error) error {
	out := p.out
	var written []wpd.PrefixEntry
	for !out.limited() {
		next, err := p.reader.NextInto(ctx, written)
		written = next.Entries
		loss, lost := errors.AsType[*wpd.PrefixLossError](err)
		switch {
		case err == nil:
			out.away = false
			err = p.passPage(ctx, next, take)
		case lost:
			err = take(page{loss: fmt.Errorf("log %s: %w", loss.Name, loss.Loss)})
			out.position = loss.Position
		case errors.Is(err, io.EOF):
			return nil
		case out.options.Follow && retries.Outage.Retries(err) && ctx.Err() == nil:
			err = out.unavailable(ctx, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// passPage writes the entries of a page, up to the limit, and then its position.
func (p *nodePrefix) passPage(ctx context.Context, next wpd.PrefixPage, take func(page) error) error {
	out, s := p.out, p.out.options
	p.warnOf(next)
	for i := range next.Entries {
		if out.limited() {
			return nil
		}
		if err := p.passEntry(ctx, &next.Entries[i], &next); err != nil {
			return err
		}
	}
	out.position = next.Position
	p.notices.Add(next)
	p.passed = p.delivered()
	p.caughtUp = p.caughtUp || next.CaughtUp
	if s.Filter != nil {
		out.warnings = s.Filter.Warnings()
	}
	if hasNews := len(next.Entries) > 0 || p.notices.Count() > 0 || next.CaughtUp; hasNews || time.Since(p.printedTime) >= idlePositionEvery {
		if err := p.printPosition(); err != nil {
			return err
		}
	}
	if err := take(page{caughtUp: s.Follow && p.caughtUp, mayWait: s.Follow}); err != nil {
		return err
	}
	if next.CaughtUp && s.Follow && !p.printsPositions() {
		out.progress.Clear()
		fmt.Fprintf(out.streams.Err, "%s: caught up; waiting for new entries\n", out.streams.Command)
	}
	return nil
}

// warnOf prints the notices of a page on stderr. Where stdout has them, it prints only missed deletions.
func (p *nodePrefix) warnOf(next wpd.PrefixPage) {
	warn := func(format string, args ...any) {
		p.out.progress.Clear()
		fmt.Fprintf(p.out.streams.Err, "warning: "+format+"\n", args...)
	}
	for _, log := range next.MissedDeletions {
		warn("the read may have missed deletions in log %s, whose tombstones have expired; build its table anew from the earliest entry", log)
	}
	if p.printsPositions() {
		return
	}
	for _, log := range next.DeletedLogs {
		warn("log %s (id %d) was deleted or has expired before all its entries were read", log.Name, log.Log)
	}
	for _, trim := range next.Trimmed {
		warn("%v", trim)
	}
	if next.MayHaveMissed {
		warn("unread entries may have been deleted or trimmed: the position is too old to tell, or from below feature level 9")
	}
	// Below feature level 9, most resumptions name many logs.
	if len(next.MayRepeat) > 0 && !p.saidRepeats {
		p.saidRepeats = true
		warn("entries from before the position may come again, first in log %s; -o json names all such logs", next.MayRepeat[0])
	}
}

// delivered returns how many entries were written or counted.
func (p *nodePrefix) delivered() uint64 {
	if p.out.options.CountOnly {
		return p.out.counts.Matched
	}
	return p.out.count
}

// passEntry filters an entry, which the node does not do in a read of a prefix, and writes it.
func (p *nodePrefix) passEntry(ctx context.Context, e *wpd.PrefixEntry, of *wpd.PrefixPage) error {
	out, s := p.out, p.out.options
	if s.Filter != nil {
		m := api.Match{Entry: fragment.Entry{Headers: e.Headers, Data: e.Data}, LSN: e.LSN, Time: fragment.Micros(e.Time.UnixMicro())}
		matched, err := s.Filter.Match(m)
		if err != nil {
			return fmt.Errorf("log %s: %w", e.Log, err)
		}
		out.counts = s.Filter.Counts()
		if !matched || s.CountOnly {
			return ctx.Err()
		}
	}
	out.entries.Source.Log = e.Log
	out.entries.Source.LogID = e.LogID
	if _, large := e.LargeValue(); large {
		return p.passValue(ctx, e, of)
	}
	return out.writeEntry(&e.Entry)
}

// passValue writes the large value that e stands for.
// If the value is gone by then, it adds a notice to e's page.
func (p *nodePrefix) passValue(ctx context.Context, e *wpd.PrefixEntry, of *wpd.PrefixPage) error {
	out := p.out
	out.values.log = e.Log
	out.values.begun = false
	log, err := out.openLog(ctx, p.client, e.Log, e.LogID)
	if err == nil {
		out.takeValuesFrom(ctx, log)
		err = out.writeLarge(e.Entry)
	}
	var why string
	switch {
	case out.values.begun:
		return err
	case errors.Is(err, wpd.ErrNotFound):
		why = "that log is deleted"
		of.DeletedLogs = slices.Compact(append(of.DeletedLogs, wpd.DeletedLog{Name: e.Log, Log: e.LogID}))
	case errs.Has[*wpd.TrimmedError](err):
		why = "its beginning is trimmed"
		of.Trimmed = append(of.Trimmed, wpd.PrefixTrim{Name: e.Log, Log: e.LogID, From: e.LSN, To: e.LSN + 1})
	default:
		return err
	}
	out.values.failed = 0
	out.progress.Clear()
	_, err = fmt.Fprintf(out.streams.Err, "warning: %s is left out, because %s\n", out.values.describe(e.LSN), why)
	return err
}

// printsPositions reports whether stdout has the positions between the entries.
func (p *nodePrefix) printsPositions() bool {
	s := p.out.options
	return !s.CountOnly && (s.Format == "json" || s.Format == "yaml")
}

// printPosition writes the position through the buffer of the entries, so it cannot reach stdout before them.
func (p *nodePrefix) printPosition() error {
	position := jsonlines.PrefixPosition{Position: p.out.position, CaughtUp: p.caughtUp, PrefixNotices: p.notices}
	p.notices = jsonlines.PrefixNotices{}
	unchanged := position.Position == p.printed.Position && position.CaughtUp == p.printed.CaughtUp && position.Count() == 0
	if !p.printsPositions() || unchanged {
		return nil
	}
	p.printed = position
	p.printedTime = time.Now()
	return output.Streams{Out: p.out.w, Format: p.out.options.Format}.Object(position)
}

// flushPosition ends stdout with the position, unless it ends inside a page. A program that stored the entries there
// with that position would get them again. A large value that has broken off also stays the last thing there.
func (p *nodePrefix) flushPosition() error {
	if p.endsInsideValue() || p.repeats() > 0 {
		return p.out.w.Flush()
	}
	if err := p.printPosition(); err != nil {
		return err
	}
	return p.out.w.Flush()
}

func (p *nodePrefix) endsInsideValue() bool { return p.out.values.failed != 0 && p.out.values.begun }

func (p *nodePrefix) resume() string { return "--from " + p.out.position }

// repeats returns how many of the entries that were delivered lie after the position.
func (p *nodePrefix) repeats() uint64 { return p.delivered() - p.passed }

// sayPosition tells on stderr how far the read got.
func (p *nodePrefix) sayPosition() {
	out := p.out
	said := out.done()
	if p.caughtUp {
		said += " and caught up"
	}
	said += "; to go on: " + p.resume()
	if n := p.repeats(); n > 0 {
		said += fmt.Sprintf(" (%s will come again)", out.noun(n))
	}
	out.progress.Clear()
	fmt.Fprintln(out.streams.Err, said)
}

func (p *nodePrefix) checkEnd(context.Context) error {
	if filter := p.out.options.Filter; filter != nil {
		p.out.warnings = filter.Warnings()
	}
	if err := p.flushPosition(); err != nil {
		return err
	}
	if !p.printsPositions() || p.repeats() > 0 {
		p.sayPosition()
	}
	return nil
}

func (p *nodePrefix) stopped(err error) error {
	out := p.out
	if flushErr := p.flushPosition(); flushErr != nil {
		return errors.Join(err, flushErr)
	}
	if trim, ok := errors.AsType[*wpd.PrefixTrimError](err); ok {
		fmt.Fprintln(out.streams.Err, out.done())
		advice := fmt.Sprintf("--from %s goes on after them; --strict=false %s goes on after all trimmed entries, and names them", trim.Position, p.resume())
		return exit.Advise(exit.WithCode(exit.NotFound, errors.New(trim.Trim.String())), advice)
	}
	p.sayPosition()
	if !p.endsInsideValue() {
		return out.partlyThen(p.resume(), err)
	}
	err = fmt.Errorf("the output ends inside %s: %w", out.values.describe(out.values.failed), err)
	if code, _ := exit.Classify(err); code == exit.Unavailable {
		err = exit.WithCode(exit.Unknown, err) // a script must not think that nothing was printed
	}
	if errs.Has[*wpd.DataLossError](err) || errs.Has[*wpd.TrimmedError](err) {
		return exit.Advise(err, p.resume()+" goes on, and leaves the value out")
	}
	return exit.Advise(err, p.resume()+" goes on before the value")
}
