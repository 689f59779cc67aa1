package appendcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// watch shows progress, tells when acknowledgements stay away, and gives up
// when they do for longer than the user's patience.
func (a *appending) watch(over <-chan struct{}) {
	say := a.progress()
	defer say.Clear()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	noticed := time.Time{} // the change after which nothing came for long
	causes := make(chan string)
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for {
		select {
		case <-over:
			return
		case cause := <-causes:
			say.Clear()
			fmt.Fprintln(a.Streams.Err, cause)
		case <-tick.C:
		}
		c := a.tally.snapshot()
		a.say(say, c)
		quiet := time.Since(c.changed)
		switch {
		case c.inFlight == 0:
		case a.Patience > 0 && quiet > a.Patience:
			a.stop(errStalled)
			a.giveUp(errStalled)
		case quiet > cmdline.StallNoticeAfter && noticed != c.changed:
			noticed = c.changed
			say.Clear()
			fmt.Fprintf(a.Streams.Err, "no acknowledgement for %s; trying on\n", output.Duration(cmdline.StallNoticeAfter))
			asking.Go(func() { a.findFullBucket(ctx, causes) })
		}
	}
}

// findFullBucket sends a notice if a node has no space in the bucket. Such a node keeps its appends waiting,
// so no error says that.
func (a *appending) findFullBucket(ctx context.Context, causes chan<- string) {
	if a.GCStatus == nil {
		return
	}
	s, err := a.GCStatus(ctx)
	if err != nil {
		return // it is only a hint, and the token may not be allowed to ask
	}
	if !slices.ContainsFunc(s.Nodes, func(n wpd.GCNode) bool { return n.BucketFull }) {
		return
	}
	select {
	case causes <- "the bucket's disk or quota is full; wpd gc status says what to do":
	case <-ctx.Done():
	}
}

// progress is silent where it would be in the way: while the user types the entries,
// or while acknowledgements go to the same screen.
func (a *appending) progress() *output.Progress {
	if a.Typed || a.Streams.WantsObjects() && output.IsTerminal(a.Streams.Out) {
		return &output.Progress{}
	}
	return a.Streams.NewProgress()
}

func (a *appending) say(p *output.Progress, c counts) {
	if c.stored+c.inFlight == 0 && a.last.count > 0 {
		p.Say("passing over what is stored: %s of %s", output.Count(c.skipped), output.Entries(a.last.count))
		return
	}
	p.Say("appended %s, %s, %s; %s in flight", a.noun(c.stored), output.Size(c.bytes), a.rate(c), output.Count(c.inFlight))
}

func (a *appending) rate(c counts) string {
	seconds := max(time.Since(a.start).Seconds(), 1e-3)
	return output.Size(int64(float64(c.bytes)/seconds)) + "/s"
}

// tell sums up on stderr: what was appended and, after an error, what became
// of the rest and how to go on. With -o json a success needs no words.
func (a *appending) tell(err error) error {
	c := a.tally.snapshot()
	w := a.Streams.Err
	if a.unmarked {
		fmt.Fprintln(w, "the last line of the input fills an entry; it is read back with a newline, though it has none")
	}
	if exit.IsBrokenPipe(err) || err == nil && a.Streams.WantsObjects() {
		return nil
	}
	said := []string{"appended " + output.Entries(c.stored)}
	if errs.Has[*wpd.DataLossError](err) && c.stored > 0 {
		said[0] = "the log has lost some or all of the " + output.Entries(c.stored) + " that it acknowledged"
	}
	switch {
	case c.first == 0:
	case uint64(c.end-c.first) == c.stored:
		said = append(said, fmt.Sprintf("LSNs [%d, %d)", c.first, c.end))
	default: // others have appended meanwhile
		said = append(said, fmt.Sprintf("within LSNs [%d, %d)", c.first, c.end))
	}
	if c.skipped > 0 {
		said = append(said, "after "+output.Count(c.skipped)+" that were stored before")
	}
	if err == nil && c.stored > 0 {
		said = append(said, output.Size(c.bytes)+" in "+output.Duration(time.Since(a.start)), a.rate(c))
	}
	if _, err := fmt.Fprintln(w, strings.Join(said, ", ")); err != nil {
		return err
	}
	if err == nil {
		return nil
	}
	return a.tellRest(c, err)
}

// tellRest says what an error has left open, and how to go on.
func (a *appending) tellRest(c counts, cause error) error {
	w := a.Streams.Err
	if c.unknown > 0 {
		fmt.Fprintf(w, "%s more may or may not be stored\n", output.Entries(c.unknown))
	}
	how := ""
	code, _ := exit.Classify(cause)
	switch {
	case code == exit.NotFound:
		return nil // the log is gone
	case c.holes:
		how = fmt.Sprintf("compare the input with wpd read %s --from %d: entries behind the first that is not stored are", a.Name, c.first)
	case code == exit.Conflict && a.Producer != "":
		return nil // a rerun would meet the same conflict, or fence the writer that took over
	case (code == exit.Usage || code == exit.Limit) && a.Producer != "" && c.stored+c.skipped > 0:
		how = "correct that, and run the command on the whole input, with --resume"
	case (code == exit.Usage || code == exit.Limit) && c.stored+c.unknown == 0:
		return nil
	case a.Producer != "" && a.Resume:
		how = "run the same command on the same input again"
	case a.Producer != "":
		how = "run the same command on the same input, with --resume"
	case code == exit.DataLoss:
		how = fmt.Sprintf("some of the appended entries are lost; wpd read %s --from %d shows which are left, and wpd verify what to do", a.Name, max(c.first, 1))
	case c.unknown > 0:
		how = fmt.Sprintf("wpd read %s --from %d shows which of them are; --producer and --resume find it out by themselves", a.Name, max(c.end, 1))
	case c.stored > 0 && a.Format == "json": // blank lines count for nothing
		how = fmt.Sprintf("the input from its object %d on is not stored", c.stored+1)
	case c.stored > 0 && a.Format != "whole":
		how = fmt.Sprintf("the input from its %s %d on is not stored", inputNoun(a.Format), c.stored+1)
	default:
		return nil
	}
	_, err := fmt.Fprintln(w, "to go on:", how)
	return err
}
