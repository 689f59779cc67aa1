package backup

import (
	"cmp"
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"
)

// A copy with a history keeps every run from its oldest on. What is dead in one state of the metadata
// is dead in every later one, so a sweep at the oldest run's checkpoint spares all that the others need.

const (
	// KeepNone is the Config.Keep that ends a history.
	KeepNone time.Duration = -1
	// KeepUnknown is the period of a history that has lost its own with its records. No run expires in it.
	KeepUnknown = 100*365*24*time.Hour + time.Millisecond
	// KeepDefault is the period of a new copy for which none is chosen.
	KeepDefault = 7 * 24 * time.Hour
	// KeepMin is the shortest period of a history.
	KeepMin = time.Second
)

// RunsMax bounds the runs of a history. It is enough for one a minute over two months. Only tests change it.
var RunsMax uint64 = 100_000

// history is what a record says of the runs that the copy keeps.
type history struct {
	KeepMillis int64  `json:"keep_ms"`
	Oldest     uint64 `json:"oldest"` // the number of the oldest run that is kept
	Runs       uint64 `json:"runs"`   // how many are kept, with the record's own
	GapMillis  int64  `json:"gap_ms"` // from the run before the last to the last; negative if the clock went back
	Hold       *hold  `json:"hold,omitempty"`
	// Default says that nobody has chosen the period. The oldest runs then go if a new one has no place otherwise.
	Default bool `json:"default,omitempty"`
	// Lost is set from when a run begins after a lost record until one commits.
	Lost *lostRecord `json:"lost,omitempty"`
}

// hold stops the ageing of runs after a pause of the backups. A clock that is ahead looks like a pause.
// Without a hold, one run after either could delete the whole history.
type hold struct {
	AsOf  time.Time `json:"as_of"` // of the last run before the pause; ages are counted up to here
	Until time.Time `json:"until"`
}

// recordVersion returns the version of a record with the history. h may be nil, here and in the next three methods.
func (h *history) recordVersion() int {
	if h == nil {
		return recordVersion
	}
	return recordVersionHistory
}

func (h *history) keep() time.Duration {
	if h == nil {
		return 0
	}
	return time.Duration(h.KeepMillis) * time.Millisecond
}

func (h *history) isDefault() bool { return h != nil && h.Default }

func (h *history) heldUntil() time.Time {
	if h == nil || h.Hold == nil {
		return time.Time{}
	}
	return h.Hold.Until
}

// Plan says what a run does to the history of its copy.
type Plan struct {
	KeptBefore time.Duration // the copy's retention period before the run; 0: it keeps only the newest run
	Keep       time.Duration // the retention period after the run
	Runs       uint64        // how many runs the copy holds before this one
	Expired    uint64        // how many of those this run deletes
	// Held is how many other runs are older than Keep. They stay until HeldUntil, because the backups have
	// paused or the clock has jumped.
	Held      uint64
	HeldUntil time.Time
	// KeepIsDefault says that nobody has chosen the period, so the run deletes more if that makes room in a full target.
	KeepIsDefault bool
}

// pruning is a Plan, and the history that results.
type pruning struct {
	Plan
	history       *history // nil: there is none
	oldest        runKey   // that stays; zero if only the new run does
	keepsPrevious bool
}

func (c *Config) now() time.Time {
	if c.Now == nil {
		return time.Now().UTC()
	}
	return c.Now().UTC()
}

// keepAfter returns the period of a history after the run; 0 if there is none then. h may be nil.
func (c *Config) keepAfter(h *history) time.Duration {
	return max(cmp.Or(c.Keep, h.keep(), c.firstKeep), 0).Truncate(time.Millisecond)
}

// defaultAfter returns check.Default after the run. h may be nil.
func (c *Config) defaultAfter(h *history) bool {
	return c.Keep == 0 && (h.isDefault() || c.firstKeep > 0)
}

func (c *Config) checkKeep() error {
	if c.Keep != 0 && c.Keep != KeepNone && c.Keep < KeepMin {
		return refuse("the period for which runs are kept is %v; want at least %v", c.Keep, KeepMin)
	}
	return nil
}

// timeAfter returns the time of the run, which differs from that of the backup before it. previous may be nil.
func (c *Config) timeAfter(previous *contents) time.Time {
	t := c.asOf.Truncate(time.Millisecond)
	if previous == nil || previous.Run == nil {
		return t
	}
	if behind := previous.Run.Time.Sub(t); behind >= 0 && behind < time.Second {
		return previous.Run.Time.Add(time.Millisecond)
	}
	return t
}

// lengthened returns last with the history that holds while the run copies. A new or longer rule counts from
// the run's beginning, so an interruption does not lose it. A shorter one counts only from the commit.
func (c *Config) lengthened(last *record) *record {
	keep := c.keepAfter(last.History)
	if keep <= last.History.keep() {
		return last
	}
	r := *last
	h := history{Oldest: last.n + 1}
	switch {
	case last.History != nil:
		h = *last.History
	case last.Backup != nil:
		if last.Backup.Run == nil {
			dated := *last.Backup
			dated.Run = &runFacts{Number: last.n, Time: c.timeAfter(nil).Add(-time.Millisecond), Undated: true}
			r.Backup = &dated
		}
		h = history{Oldest: r.Backup.Run.Number, Runs: 1}
	}
	h.KeepMillis = keep.Milliseconds()
	h.Default = c.defaultAfter(last.History)
	r.History = &h
	return &r
}

// plan returns what the run will do to the history if it finds no more damage, or why it is refused.
func (c *Config) plan(ctx context.Context, last *record) (Plan, error) {
	r := c.lengthened(last)
	p, err := c.prune(ctx, r, &runFacts{Number: last.n + 1, Time: c.timeAfter(r.Backup)}, last.lost != nil)
	if err != nil {
		return Plan{}, err
	}
	if p.history != nil && p.history.Runs > RunsMax {
		return Plan{}, refuse("the target keeps %d runs, and the limit is %d; keep them for a shorter period than %v, and back up less often", p.Runs, RunsMax, p.Keep)
	}
	p.KeptBefore = last.History.keep()
	p.KeepIsDefault = c.defaultAfter(last.History)
	return p.Plan, nil
}

// Preview returns what a run into c.Target would do to its history now. It changes nothing, and needs no cluster.
func Preview(ctx context.Context, c Config) (Plan, error) {
	if err := c.checkKeep(); err != nil {
		return Plan{}, err
	}
	last, err := usableRecord(ctx, c.Target)
	switch {
	case err != nil:
		return Plan{}, err
	case last == nil:
		last = &record{}
		c.firstKeep = c.DefaultKeep
		err = c.checkNoKeys(ctx)
	case !last.isCopy():
		err = ErrNotCopy
	}
	if err != nil {
		return Plan{}, err
	}
	c.asOf = c.now()
	return c.plan(ctx, last)
}

// shortens reports whether the run shortens or ends the period of a record.
func (c *Config) shortens(r *record) bool { return c.keepAfter(r.History) < r.History.keep() }

// approve refuses a run for which the history has no place, and asks once before it is shortened.
func (c *Config) approve(ctx context.Context, last *record) error {
	asks := c.shortens(last) && c.Approve != nil && !c.approved
	mayBeFull := last.History != nil && last.History.Runs >= RunsMax
	if !asks && !mayBeFull {
		return nil
	}
	plan, err := c.plan(ctx, last)
	if err == nil && asks {
		err = c.Approve(plan)
		c.approved = err == nil
	}
	return err
}

// begin admits the run to the history, and writes its first record.
func (c *Config) begin(ctx context.Context, last *record) (*record, error) {
	if err := c.approve(ctx, last); err != nil {
		return nil, err
	}
	r := c.lengthened(last)
	if last.lost != nil {
		c.Logger.Warn("the run goes on from an earlier record of the copy, and deletes nothing", "reason", last.lost.String())
	}
	if c.keepAfter(r.History) == KeepUnknown {
		c.Logger.Warn("the copy has lost its period with its records, so it keeps every run and grows; set the period again with --keep")
	}
	if r.History != nil {
		r.History.Lost = last.lost
	}
	begun, err := last.append(ctx, c.Target, stateCopying, r.Backup, r.History)
	if err != nil {
		return nil, err
	}
	begun.lost = last.lost
	return begun, nil
}

// prune decides which runs of r stay beside a new one. It lists little more than those that are too old.
func (c *Config) prune(ctx context.Context, r *record, run *runFacts, damaged bool) (pruning, error) {
	p := pruning{Plan: Plan{KeptBefore: r.History.keep(), Keep: c.keepAfter(r.History)}}
	switch {
	case r.History != nil:
		p.Runs = r.History.Runs
	case r.Backup != nil:
		p.Runs = 1
	}
	if p.Keep == 0 {
		p.Expired = p.Runs
		return p, nil
	}
	p.history = &history{KeepMillis: p.Keep.Milliseconds(), Oldest: run.Number, Runs: 1, Default: c.defaultAfter(r.History)}
	if r.Backup == nil {
		return p, nil
	}
	previous := r.Backup.key().time
	p.history.GapMillis = run.Time.Sub(previous).Milliseconds()
	if !c.shortens(r) { // an operator asks for these deletions, and may need their space to end the pause
		p.history.Hold = r.History.nextHold(p.Keep, previous, run.Time)
	}
	asOf := run.Time
	if h := p.history.Hold; h != nil {
		asOf = h.AsOf
	}
	// An old run may hold the only intact copy of damaged entries.
	sparesAll := damaged && p.Keep == p.KeptBefore && p.Runs < RunsMax

	var surplus uint64 // how many runs go, whatever their age
	if p.history.Default && p.Runs >= RunsMax {
		surplus = p.Runs + 1 - RunsMax
	}

	var listed, tooOld uint64
	for k, err := range r.keptRuns(ctx, c.Target) {
		if err != nil {
			return p, err
		}
		if !p.keepsPrevious {
			p.oldest = k
			p.keepsPrevious = true
		}
		listed++
		isSurplus := listed <= surplus
		if !isSurplus && k.time.After(run.Time) && k.time.After(previous) {
			continue // its clock was ahead, so it goes with the run after it
		}
		if !isSurplus && run.Time.Sub(k.time) <= p.Keep {
			break
		}
		tooOld = listed
		if isSurplus || asOf.Sub(k.time) > p.Keep && !sparesAll {
			p.Expired = listed
			p.oldest = runKey{}
			p.keepsPrevious = false
		}
	}
	if p.Held = tooOld - p.Expired; p.Held > 0 {
		p.HeldUntil = p.history.heldUntil()
	}
	if p.keepsPrevious {
		p.history.Runs += p.Runs - min(p.Expired, p.Runs)
		p.history.Oldest = p.oldest.number
	}
	return p, nil
}

// nextHold returns the hold after a run at now; nil if runs age as usual. A hold lasts as long as
// its pause did, and at most for the period.
func (h *history) nextHold(keep time.Duration, previous, now time.Time) *hold {
	// More than the period is left only if the clock went back.
	if left := h.heldUntil().Sub(now); left > 0 && left <= keep {
		return h.Hold
	}
	gap := now.Sub(previous)
	unusual := gap.Milliseconds() > 2*h.GapMillis
	if paused := gap > keep/2 || unusual && gap > keep/10; paused {
		return &hold{AsOf: previous, Until: now.Add(min(gap, keep))}
	}
	return nil
}

// recounted returns the run's first record, with as many runs as the copy really has if the run rechecks. Nothing
// else takes a run out of the count whose object is lost. It sets p.missingRuns.
func (p *pass) recounted(ctx context.Context) (*record, error) {
	if p.previous != nil || p.begun.History == nil {
		return p.begun, nil
	}
	if p.Recheck {
		if err := p.deleteDamagedRuns(ctx); err != nil {
			return nil, err
		}
	}
	var first runKey
	found := 0
	for k, err := range p.begun.keptRuns(ctx, p.Target) {
		if err != nil {
			return nil, err
		}
		if found == 0 {
			first = k
		}
		found++
	}
	r, h := *p.begun, *p.begun.History
	p.missingRuns = r.missingRuns(first, found)
	h.Runs = uint64(found)
	r.History = &h
	return &r, nil
}

// facts describes the run for its record.
func (p *pass) facts() *runFacts {
	size := p.tailBytes
	for _, cuts := range p.sizes {
		for _, bytes := range cuts {
			size += bytes
		}
	}
	return &runFacts{
		Number: p.begun.n, Previous: p.begun.previousRun(), Time: p.timeAfter(p.begun.Backup),
		Logs: reportedLogs(p.state), Bytes: size, CopiedBytes: p.report.CopiedBytes,
		OneMoment: p.oneMoment(), Damaged: p.damagedTotal, Incomplete: uint64(len(p.incompleteLogs(p.state))),
	}
}

// deleteExpiredRuns deletes the objects below runsPrefix that the committed record does not keep.
func (p *pass) deleteExpiredRuns(ctx context.Context) error {
	noneExpired := p.begun.History == nil || p.pruning.Expired == 0
	if noneExpired && p.previous != nil {
		return nil
	}
	end := runsBefore(p.begun.n)
	if h := p.committed.History; h != nil {
		end = runsBefore(h.Oldest)
	}
	g, deleting := errgroup.WithContext(ctx)
	g.SetLimit(requestsAtOnce)
	err := eachKeyBetween(deleting, p.Target, runsPrefix, runsBefore(0), end, func(key string) {
		g.Go(func() error { return p.Target.Delete(deleting, key) })
	})
	return errors.Join(g.Wait(), err)
}
