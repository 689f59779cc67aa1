package export

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/filter"
)

// progressBytes is how much is encoded between two calls of Config.Progress.
const progressBytes = 1 << 20

// Config describes an export.
type Config struct {
	Identity Identity
	Source   Source
	To       *blobstore.Bucket
	From     wpd.LSN // earlier entries are neither exported nor reported

	// Filter selects the entries; nil: all. Where is its expression, which must not use the clock.
	Filter *filter.Filter
	Where  string

	// Columns are the typed columns, and Infer asks for one per field instead. With neither,
	// a run keeps the columns of its destination.
	Columns []Column
	Infer   bool

	SkipLost        bool // write a file that was begun without its lost entries, instead of ErrWouldSkip
	AcceptRecovery  bool // the user knows that a recovery has kept all exported entries; see ErrUnverified
	AllowIncomplete bool // Finish accepts the gaps and missed deletions so far, also for later runs

	Progress func(Progress) // may be nil
	Warn     func(error)    // is told at once of trimmed and lost entries, of outages, and after a pass of Values; may be nil

	fileBytes int64 // 0: fileBytesMax
}

// Exporter writes a log to a destination. It is not safe for concurrent use, but several may
// write to one destination.
type Exporter struct {
	warner
	cfg         Config
	dest        destination
	listed      bool     // dest is current, unless another run has written since
	surveyed    wpd.LSN  // the end of the log when the files were last compared with it
	incarnation uint64   // of the cluster that the files are known to agree with; 0 before the first check
	encoder     *encoder // nil until the destination has a manifest
	trimmed     ranges   // reported
	lost        ranges   // reported, and tried again in each pass
	givenUp     ranges   // lost, and covered by the name of a file
	unmatched   unmatched
	tally       *tally      // of the files that this run stored
	filtering   *sync.Mutex // guards cfg.Filter, which the partitions of a topic share
	report      Report
	upload      chan upload // of the file that is being stored; nil if none is
	warnedAhead bool
	metCleaned  bool    // the last fill has passed cleaned LSNs
	cleanedTo   wpd.LSN // the end of the cleaned part that was met since findBounds
	progress    Progress
	untold      int64 // bytes since the last Progress
}

// upload is the outcome of storing a file.
type upload struct {
	counts Counts
	tally  *tally
	stored bool // false: another run was first
	err    error
}

func (c Config) withDefaults() Config {
	c.From, c.fileBytes = max(c.From, 1), cmp.Or(c.fileBytes, fileBytesMax)
	if c.Progress == nil {
		c.Progress = func(Progress) {}
	}
	if c.Warn == nil {
		c.Warn = func(error) {}
	}
	return c
}

// New returns an Exporter that has not touched the log or the destination.
func New(c Config) *Exporter {
	c = c.withDefaults()
	return &Exporter{
		cfg: c, dest: destination{store: c.To}, report: Report{Identity: c.Identity, To: c.To.URL()},
		tally: newTally(0), warner: newWarner(c.Warn), filtering: new(sync.Mutex),
	}
}

// Report says what has been done so far.
func (x *Exporter) Report() Report {
	r, lost := x.report, slices.Clone(x.givenUp)
	for _, once := range x.lost {
		for _, still := range x.dest.files.missing(once) {
			lost.add(still)
		}
	}
	r.Trimmed, r.Lost, r.Values = slices.Clone(x.trimmed), lost, x.tally.values(r.Columns)
	r.Filter, r.MissedDeletions = filterCounts(x.cfg.Filter), x.dest.expired.missed > 0
	r.OpenTransaction = r.Tail > 0 && x.cfg.Source.EndsAtTransaction()
	r.MayBeIncomplete = r.Tail > 0 && x.cfg.Source.MayBeIncomplete()
	if t := x.dest.tally; t != nil {
		r.Total = &Total{t.values(r.Columns), x.dest.fileCount - t.files}
	}
	return r
}

// Pass exports what the log has now and the destination lacks. Trimmed and lost entries are no
// error; see Report. It may be called again, also after an error.
// Errors: ErrConflict; ErrWouldSkip; ErrUnverified; wpd.ErrInvalid if there is nothing to infer from; the log's and the store's.
func (x *Exporter) Pass(ctx context.Context) error {
	for {
		bounds, err := x.findBounds(ctx)
		if err != nil {
			return err
		}
		if err = x.untilCurrent(ctx, bounds, x.tryPass); err == nil {
			if x.cleanedPast(bounds) {
				continue
			}
			x.endPass(bounds)
			if x.cfg.From > bounds.To {
				x.once("from", fmt.Errorf("--from is LSN %d, but reads of the log end before LSN %d", x.cfg.From, bounds.To))
			}
			x.warnOfValues(x.dest.tally, x.dest.fileCount, logLayout, x.report.Columns)
			x.warnOfFilter(x.cfg.Filter)
			return nil
		}
		// A trim may have overtaken the inference.
		if trimmed, ok := errors.AsType[*wpd.TrimmedError](err); !ok || trimmed.First <= bounds.From {
			return err
		}
	}
}

func (x *Exporter) findBounds(ctx context.Context) (Range, error) {
	x.cleanedTo = 0
	return x.cfg.Source.Bounds(ctx)
}

// cleanedPast reports whether a cleaning has overtaken the export of bounds. Some keys may then have
// their only value after its end, so the pass must go on.
func (x *Exporter) cleanedPast(bounds Range) bool { return x.cleanedTo > bounds.To }

// untilCurrent repeats a step while other runs overtake it. It leaves no upload running.
func (x *Exporter) untilCurrent(ctx context.Context, bounds Range, step func(context.Context, Range) error) error {
	for {
		err := step(ctx, bounds)
		if err = cmp.Or(x.awaitUpload(), err); err == nil {
			return nil
		}
		x.listed = false // a claim may lack its file
		if !errors.Is(err, errOvertaken) {
			return err
		}
	}
}

func (x *Exporter) endPass(bounds Range) {
	x.report.Tail, x.progress.Left = uint64(bounds.To), 0
	x.tellProgress()
}

// survey learns what the destination has, and checks it against the log. It writes no file.
func (x *Exporter) survey(ctx context.Context, bounds Range) error {
	if !x.listed {
		if err := x.dest.list(ctx); err != nil {
			return err
		}
		if err := x.listExpired(ctx); err != nil {
			return err
		}
	}
	if !x.listed || bounds.To != x.surveyed {
		if err := x.checkRecovery(ctx, bounds); err != nil {
			return err
		}
	}
	x.listed, x.surveyed = true, bounds.To
	return nil
}

// plan returns the ranges to export, and sets the progress to their size.
func (x *Exporter) plan(bounds Range) []Range {
	var gaps []Range
	x.progress.Left = 0
	gone := x.dest.holes.passedBefore(max(bounds.From, x.dest.last.From))
	for _, r := range x.trimmed {
		gone.add(r)
	}
	for _, gap := range x.dest.files.missing(Range{x.cfg.From, bounds.To}) {
		for _, gap := range gone.missing(gap) {
			gaps = append(gaps, gap)
			x.progress.Left += uint64(gap.To - gap.From)
		}
	}
	return gaps
}

func (x *Exporter) tryPass(ctx context.Context, bounds Range) error {
	if x.encoder == nil {
		if err := x.settleColumns(ctx, bounds); err != nil || x.encoder == nil {
			return err
		}
	}
	defer x.encoder.discard()
	if err := x.survey(ctx, bounds); err != nil {
		return err
	}
	if f := x.dest.pending; f != nil {
		if err := x.checkingDeletions(ctx, f.Range, func() error { return x.finishClaim(ctx, *f, bounds) }); err != nil {
			return err
		}
		x.dest.pending = nil
	}
	for _, gap := range x.plan(bounds) {
		if err := x.checkingDeletions(ctx, x.dest.holes.unread(gap), func() error { return x.fill(ctx, gap, bounds.From) }); err != nil {
			return err
		}
		if betweenFiles := gap.To <= x.dest.last.From; betweenFiles { // no later file will cover its end
			if err := x.recordPassed(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// settleColumns sets x.encoder, unless inference has no entry to look at.
func (x *Exporter) settleColumns(ctx context.Context, bounds Range) error {
	m, err := x.dest.settleManifest(ctx, x.cfg, []span{x.sampled(bounds)})
	if err != nil {
		return err
	}
	if m == nil {
		return x.skipTrimmed(ctx, bounds)
	}
	x.encoder = newEncoder(logLayout, m.Columns)
	x.report.Columns = m.Columns
	x.dest.typed = len(m.Columns) > 0
	return nil
}

// skipTrimmed is the whole pass over a log without entries, if the destination is empty.
func (x *Exporter) skipTrimmed(ctx context.Context, bounds Range) error {
	return x.skip(ctx, &x.trimmed, Range{x.cfg.From, bounds.From}, errTrimmed)
}

// finishClaim writes the file of an unfinished claim.
func (x *Exporter) finishClaim(ctx context.Context, f file, bounds Range) error {
	if f.To > bounds.To {
		// Another run saw more of the log. No claim may follow before this file exists.
		now, err := x.cfg.Source.Bounds(ctx)
		if err != nil {
			return err
		}
		if bounds = now; f.To > now.To {
			return fmt.Errorf("%w: another export began %s, but the log ends before LSN %d here; a bucket lacks entries that are only in journals yet",
				wpd.ErrUnavailable, x.dest.fileKey(f), now.To)
		}
	}
	err := x.read(ctx, f.Range, bounds.From, func(wpd.Entry) error { return x.encoder.write() }, func(gone Range, why error) error {
		if gone.From >= f.To { // the end of the log, which is not in this file
			return x.skip(ctx, &x.lost, gone, why)
		}
		if x.cfg.SkipLost {
			return x.skip(ctx, &x.givenUp, gone, why)
		}
		if err := x.dest.checkCurrent(ctx); err != nil { // another run may have written the file
			return err
		}
		return fmt.Errorf("%w: an earlier run began %s: %w", ErrWouldSkip, x.dest.fileKey(f), why)
	})
	if err != nil {
		return err
	}
	if decided := ranges(x.cfg.Source.Undecided()).missing(f.Range); !slices.Equal(decided, []Range{f.Range}) {
		return fmt.Errorf("%w: another export began %s, but a transaction in it is still open in this backup; export from a later run, or from the cluster",
			wpd.ErrUnavailable, x.dest.fileKey(f))
	}
	if !x.encoder.open() {
		return nil
	}
	return x.store(ctx, f)
}

// fill exports a range that no file covers.
func (x *Exporter) fill(ctx context.Context, gap Range, first wpd.LSN) error {
	var f file
	var day time.Time
	flush := func() error {
		if !x.encoder.open() {
			return nil
		}
		if err := x.awaitUpload(); err != nil { // only the newest claim may lack its file
			return err
		}
		if err := x.dest.claim(ctx, f); err != nil {
			return err
		}
		return x.store(ctx, f)
	}
	err := x.read(ctx, x.unscanned(ctx, gap), first, func(e wpd.Entry) error {
		from := e.LSN // a file also covers the entries before its rows that do not match, or were cleaned
		if x.unmatched.To == from {
			from = max(x.unmatched.From, gap.From)
		}
		today := e.Time.Truncate(24 * time.Hour) // in UTC, whatever the time's location
		if x.encoder.open() && (from != f.To || !today.Equal(day) || !x.encoder.fits(x.cfg.fileBytes)) {
			if err := flush(); err != nil {
				return err
			}
		}
		if !x.encoder.open() {
			day, f = today, file{today.UTC().Format(time.DateOnly), Range{From: from}}
		}
		f.To, x.progress.Left = e.LSN+1, x.progress.Left-min(x.progress.Left, 1)
		return x.encoder.write()
	}, func(gone Range, why error) error { return x.skip(ctx, &x.lost, gone, why) })
	if err != nil {
		return err
	}
	return flush()
}

var errTrimmed = errors.New("they were trimmed from the log before they were exported")

// read prepares a row of each entry in r and calls write. It reports the LSNs that are trimmed,
// which include those before first, and calls onLoss for those that are lost.
func (x *Exporter) read(ctx context.Context, r Range, first wpd.LSN, write func(wpd.Entry) error, onLoss func(Range, error) error) error {
	for !r.empty() {
		if r.From < first {
			if err := x.skip(ctx, &x.trimmed, Range{r.From, min(first, r.To)}, errTrimmed); err != nil {
				return err
			}
			r.From = first
			continue
		}
		for e, err := range x.cfg.Source.Read(ctx, r) {
			matched := false
			if err == nil {
				x.passCleaned(Range{r.From, e.LSN})
				matched, err = x.match(e)
			}
			if matched {
				err = x.joinValue(ctx, &e)
			}
			if matched && errs.Has[*wpd.TrimmedError](err) { // the beginning of a large value
				matched = false
				err = x.skip(ctx, &x.trimmed, Range{e.LSN, e.LSN + 1}, errTrimmed)
			}
			if err == nil && !matched {
				r.From, x.progress.Left = e.LSN+1, x.progress.Left-min(x.progress.Left, 1)
				if x.untold += int64(len(e.Data)); x.untold >= progressBytes {
					x.tellProgress()
				}
				continue
			}
			if err == nil {
				x.encoder.prepare(e)
				x.progress.Entries++
				x.progress.EntryBytes += int64(len(e.Data))
				r.From, err = e.LSN+1, write(e)
			} else if lost, ok := errors.AsType[*wpd.DataLossError](err); ok {
				gone := Range{r.From, min(lost.To, r.To)}
				if r.empty() { // a bucket has lost the end of the log, and its length is unknown
					gone.To = lost.To
				}
				r.From, err = max(r.From, lost.To), onLoss(gone, lost)
			} else if trimmed, ok := errors.AsType[*wpd.TrimmedError](err); ok && trimmed.First > r.From {
				first = trimmed.First
				break
			}
			if err != nil {
				return err
			}
			if x.untold += x.encoder.rowBytes; x.untold >= progressBytes {
				x.tellProgress()
			}
		}
		if !r.empty() && r.From >= first {
			if x.cfg.Source.Skips() {
				x.passCleaned(r)
				return nil
			}
			x.metCleaned = true
			if cleaned, err := x.cfg.Source.Cleaned(ctx); err != nil || r.To <= cleaned.To {
				return err
			}
			return fmt.Errorf("%w: the read of LSNs %v returned nothing", wpd.ErrUnavailable, r)
		}
	}
	return nil
}

// skip adds LSNs that cannot be exported to a list, and reports those that are new in it.
func (x *Exporter) skip(ctx context.Context, list *ranges, r Range, why error) error {
	for _, r := range list.missing(Range{max(r.From, x.cfg.From), r.To}) {
		// Another run may have exported them in time.
		if err := x.dest.checkCurrent(ctx); err != nil {
			return err
		}
		list.add(r)
		x.progress.Left -= min(x.progress.Left, uint64(r.To-r.From))
		x.cfg.Warn(fmt.Errorf("%s are not in the export: %w", x.dest.layout().nameRange(r), why))
	}
	return nil
}

// store starts to write the encoder's open file under a claimed name. The next file is encoded
// meanwhile. No other upload may be running.
func (x *Exporter) store(ctx context.Context, f file) error {
	data, counts, err := x.encoder.finish()
	if err != nil {
		return fmt.Errorf("encode %s: %w", x.dest.fileKey(f), err)
	}
	done, t := make(chan upload, 1), x.encoder.tally
	x.upload = done
	x.dest.noteLast(f)
	go func() {
		stored, err := x.dest.put(ctx, f, data, t)
		done <- upload{counts, t, stored, err}
	}()
	return nil
}

func (x *Exporter) awaitUpload() error {
	if x.upload == nil {
		return nil
	}
	u := <-x.upload
	x.upload = nil
	if u.stored {
		x.report.add(u.counts)
		x.tally.add(u.tally)
	}
	if u.err == nil && x.dest.typed {
		x.dest.fileCount++
		x.dest.tally.add(u.tally)
	}
	return u.err
}

func (x *Exporter) tellProgress() {
	x.untold, x.progress.Files = 0, x.report.Files
	x.cfg.Progress(x.progress)
}
