package sim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// A view is the state of a read model. It goes with a position: the model has applied exactly the pages before that.
type view struct {
	position string
	last     map[wpd.LogID]wpd.LSN // the highest that was applied, or reported as trimmed
	deleted  map[wpd.LogID]bool    // as reported

	// beforeTail is nil unless the model began at the tail. It has what was in the bucket by then, and never changes.
	beforeTail map[wpd.LogID]logEnd
	// firstPass says that the model began at the earliest entries, and has never caught up.
	firstPass bool
	// started is when the first pass ended, or the read at the tail had opened. Of a log that is not in last, the model
	// need not be told about earlier entries.
	started time.Time
	// warned is when the model last learned that wpd cannot tell what it has missed. That covers all earlier entries.
	warned time.Time
	// inexact says that the position may be from below the feature level of exact positions.
	inexact bool
	// midRound says that the position is that of a page with entries, before the first catch-up of a read from the start.
	midRound bool
}

func newView(position string) view {
	return view{position: position, last: make(map[wpd.LogID]wpd.LSN), deleted: make(map[wpd.LogID]bool)}
}

func earliestView() view {
	v := newView(api.PrefixEarliest)
	v.firstPass = true
	return v
}

func (v view) clone() view {
	v.last = maps.Clone(v.last)
	v.deleted = maps.Clone(v.deleted)
	return v
}

// next returns the lowest LSN of a log that the view may lack.
func (v view) next(id wpd.LogID) wpd.LSN { return max(v.last[id]+1, v.beforeTail[id].next) }

// apply checks a page, and adds it to the view.
func (c *prefixCall) apply(page api.PrefixPage) error {
	if c.caughtUp && (page.CaughtUp || !c.follow) {
		return errors.New("a page that must not exist follows the one that has CaughtUp")
	}
	if err := c.checkNotices(page); err != nil {
		return err
	}
	if page.MayHaveMissed && !c.view.inexact {
		c.w.did(prefixMayHaveMissed, 1)
	}
	if page.MayHaveMissed || c.view.inexact {
		c.view.warned = time.Now()
	}
	if err := c.applyEntries(page); err != nil {
		return err
	}
	for _, log := range page.DeletedLogs {
		if err := c.applyDeletion(log); err != nil {
			return fmt.Errorf("log %s with id %d is reported as deleted: %w", log.Name, log.Log, err)
		}
	}
	c.view.position = page.Position
	c.view.midRound = c.from == api.PrefixEarliest && len(page.Runs) > 0 && !c.caughtUp && !page.CaughtUp
	if page.CaughtUp {
		c.catchUp()
	}
	return nil
}

// checkNotices checks that a page says only what the call and its position allow.
func (c *prefixCall) checkNotices(page api.PrefixPage) error {
	for _, name := range page.MayRepeat {
		if !c.view.inexact && !compactedByKey(name) {
			return fmt.Errorf("a page may repeat log %s, which is not compacted by key", name)
		}
	}
	switch {
	case c.strict && len(page.MissedDeletions) > 0:
		return fmt.Errorf("it goes on after missed deletions in %v", page.MissedDeletions)
	case c.strict && len(page.Trimmed) > 0 && !c.view.firstPass && !c.view.inexact:
		return fmt.Errorf("it goes on without an error although %v", page.Trimmed[0])
	}
	return nil
}

// applyEntries applies a page's runs and trims. A trim may lie between two runs of its log.
func (c *prefixCall) applyEntries(page api.PrefixPage) error {
	trims := slices.Clone(page.Trimmed)
	for _, run := range page.Runs {
		if len(run.Entries) == 0 {
			return fmt.Errorf("log %s has a run without entries", run.Name)
		}
		for _, e := range run.Entries {
			precedes := func(t api.PrefixTrim) bool { return t.Log == run.Log && t.To <= e.LSN }
			for i := slices.IndexFunc(trims, precedes); i >= 0; i = slices.IndexFunc(trims, precedes) {
				if err := c.applyTrim(trims[i]); err != nil {
					return err
				}
				trims = slices.Delete(trims, i, i+1)
			}
			if err := c.applyEntry(run, e, slices.Contains(page.MayRepeat, run.Name)); err != nil {
				return fmt.Errorf("log %s with id %d: %w", run.Name, run.Log, err)
			}
		}
	}
	for _, t := range trims {
		if err := c.applyTrim(t); err != nil {
			return err
		}
	}
	return nil
}

func (c *prefixCall) applyEntry(run api.PrefixRun, e api.Match, mayRepeat bool) error {
	if err := c.checkLog(run.Log, run.Name); err != nil {
		return err
	}
	if !c.resumesItself() && e.LSN <= c.previous[run.Log] {
		return fmt.Errorf("LSN %d follows LSN %d", e.LSN, c.previous[run.Log])
	}
	c.previous[run.Log] = e.LSN
	if err := c.audit.delivered(run.Log, run.Name, e.LSN, digestOf(int64(e.Time), e.Data)); err != nil {
		return err
	}
	if c.writes(run.Log) {
		c.audit.reached(run.Log, run.Name, e.LSN+1)
	}
	switch next := c.view.next(run.Log); {
	case e.LSN >= next:
		c.pass(run.Log, run.Name, e.LSN, "has passed over it")
		c.view.last[run.Log] = e.LSN
	case mayRepeat:
		c.w.did(prefixRepeats, 1)
	default:
		return fmt.Errorf("LSN %d is repeated: all before LSN %d lie before the position %s", e.LSN, next, c.view.position)
	}
	return nil
}

// checkLog returns an error unless a page may name the log.
func (c *prefixCall) checkLog(id wpd.LogID, name string) error {
	switch {
	case !strings.HasPrefix(name, c.prefix) || fsm.Internal(name):
		return errors.New("it is internal, or outside the prefix")
	case c.view.deleted[id] && !c.view.inexact:
		return errors.New("an earlier page has reported its deletion")
	}
	return c.audit.named(id, name)
}

// applyTrimError is apply for a *api.PrefixTrimError.
func (c *prefixCall) applyTrimError(e *api.PrefixTrimError, streamPosition string) error {
	switch {
	case !c.strict:
		return fmt.Errorf("it fails in spite of AllowIncomplete: %v", e)
	case c.view.firstPass && !c.view.inexact: // an inexact position shows the first pass only in its first round
		return fmt.Errorf("it fails in a first pass: %v", e)
	case e.Position == "" || e.Position != streamPosition:
		return fmt.Errorf("the stream has the position %q after the error: %v", streamPosition, e)
	}
	if err := c.applyTrim(e.Trim); err != nil {
		return err
	}
	c.w.did(prefixTrimErrors, 1)
	c.view.position = e.Position
	c.view.midRound = false
	return nil
}

func (c *prefixCall) applyTrim(t api.PrefixTrim) error {
	if err := c.checkLog(t.Log, t.Name); err != nil {
		return fmt.Errorf("%v: %w", t, err)
	}
	if next := c.view.next(t.Log); t.To <= max(next, t.From) || t.From != 0 && t.From < next {
		return fmt.Errorf("it says that %v, but all before LSN %d lie before the position %s", t, next, c.view.position)
	}
	c.pass(t.Log, t.Name, t.From, "has reported a trim only after it")
	c.audit.passed(t.Log, t.Name, lsnRange{c.view.next(t.Log), t.To}, c.describe("has reported it as trimmed"))
	c.view.last[t.Log] = t.To - 1
	c.w.did(prefixTrims, 1)
	return nil
}

// applyDeletion accepts a second report, because a log's last entries can lie in two rounds.
func (c *prefixCall) applyDeletion(log api.DeletedLog) error {
	if c.view.deleted[log.Log] {
		return nil
	}
	if err := c.checkLog(log.Log, log.Name); err != nil {
		return err
	}
	c.view.deleted[log.Log] = true
	c.audit.reportedDeleted(log.Log, log.Name, c.view.next(log.Log), c.describe("has reported its deletion"))
	c.w.did(prefixDeletions, 1)
	return nil
}

// catchUp checks that the view has, or was told about, all that was in the bucket before the call.
func (c *prefixCall) catchUp() {
	c.caughtUp = true
	c.w.did(prefixCatchUps, 1)
	for id, end := range c.inBucket {
		if !c.view.deleted[id] {
			c.pass(id, end.name, end.next, "has caught up without it")
		}
	}
	if c.view.firstPass {
		c.view.firstPass = false
		c.view.started = time.Now()
	}
	c.view.inexact = !c.exact
}

// pass tells the audit that the view goes on at an LSN, and was told nothing of the entries up to there.
func (c *prefixCall) pass(id wpd.LogID, name string, to wpd.LSN, how string) {
	c.skip(id, name, to, how)
	gap := lsnRange{c.view.next(id), to}
	_, met := c.view.last[id]
	if gap.from >= gap.to || compactedByKey(name) || c.view.firstPass && !met {
		return
	}
	owedAfter := c.view.warned
	if !met && c.view.started.After(owedAfter) {
		owedAfter = c.view.started
	}
	c.audit.untold(id, name, gap, silence{owedAfter: owedAfter, by: c.describe(how)})
}

// skip tells the audit that the log must keep no entry between the last one of the view and an LSN.
func (c *prefixCall) skip(id wpd.LogID, name string, to wpd.LSN, how string) {
	last, met := c.view.last[id]
	mayPrecedeTail := c.view.beforeTail != nil && !met
	if last+1 < to && !mayPrecedeTail {
		c.audit.passed(id, name, lsnRange{last + 1, to}, c.describe(how))
	}
}

func (c *prefixCall) describe(how string) string {
	return fmt.Sprintf("at %.1fs, %v %s", time.Since(c.w.start).Seconds(), c, how)
}
