// Package restore brings one log or topic from a backup into a running cluster.
//
// It reads one run of the backup through package source, and writes through an importing log. That log's source names
// the run, and its tail says how far the restore has got. So a restore keeps no state of its own, and the same call
// resumes it. The log is promoted last, once it has its entries, snapshots and holds, and its consumers their positions.
package restore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/retries"
)

// Config says what to restore, and where to.
type Config struct {
	Copy segment.Store // the backup; it is only read
	Keys keys.Store    // of the backup's encrypted logs; may be nil
	// At chooses the newest run at or before that time. The zero time chooses the last run.
	At time.Time
	// AtText is how the caller said At, for example -2h. A restore that was begun with the same text goes on from its
	// own run, even if At chooses another by now.
	AtText string

	Name string // of a log, a topic or one partition in the backup
	As   string // its name in the cluster; "": the same

	Client *wpd.Client
	// Groups, unless nil, gets the offsets that the backup's consumer groups have in the topic.
	Groups Groups
	// Cursors brings the cursors and subscriptions of the logs. The subscription of a prefix belongs to no log.
	Cursors bool
	// NoPause lets retention and cleaning work on the log once it is complete. Otherwise a log that has either keeps api.RecoveryHold.
	NoPause bool
	// SkipLost goes on past entries and snapshots that the backup has lost. Otherwise the restore stops before them.
	SkipLost bool
	// DryRun reads no entries, and changes nothing.
	DryRun bool
	// Allowed returns an error unless the caller has a permission on a log or group. A dry run asks it in place of
	// the calls that it leaves out. nil: all is allowed.
	Allowed func(ctx context.Context, need auth.Permission, name string) error

	Chosen   func(backup.RunInfo) // is called once the run is known; may be nil
	Progress func(Progress)       // is called ten times a second while entries are copied; may be nil
	Logger   *slog.Logger         // for warnings; may be nil
}

// Progress is how far a restore has got.
type Progress struct {
	LSNs, Of uint64 // of all partitions, with those of earlier attempts
	Bytes    uint64 // sent by this call
}

// restore is one call of Run.
type restore struct {
	Config
	imports importing.Service
	origin  origin
	run     *offline.Run
	logs    []*offline.RunLog // in the backup, by partition
	isTopic bool              // they become a topic, and not a plain log
	targets []*wpd.Log        // in the cluster, by partition; none in a dry run of a new restore
	report  *Report

	decisions decisions
	// hasNamesake says that the cluster may know a later term: it has, or had, a log of the old or the new name.
	hasNamesake bool
}

// Run restores a log or topic, or completes an earlier call's restore of it. It never changes any other log. After an error
// the log may exist, and then takes no appends until a later call has completed it.
//
// The report is nil after an error. It may list lost and missing entries and consumers that were left out, which are no errors.
// Errors: api.ErrExists; *NotInRunError; ErrTrimmed; *api.DataLossError; backup.ErrNoRun, ErrRunGone and ErrNotCopy; those of
// package keys, of the store and of the cluster.
func Run(ctx context.Context, c Config) (*Report, error) {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	imports := c.Client.Service().Imports()
	r := &restore{Config: c, imports: imports}
	if err := r.checkNames(); err != nil {
		return nil, err
	}
	view, existing, err := r.chooseRun(ctx)
	if err != nil {
		return nil, err
	}
	if c.Chosen != nil {
		c.Chosen(view.Run())
	}
	meta, err := view.Metadata(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the metadata of %s: %w", view.Run(), err)
	}
	r.run = offline.OpenRun(offline.RunConfig{Store: view, Metadata: meta, Tails: view.Tails(), Check: view.CheckKept, Keys: c.Keys})
	defer r.run.Close()
	if err := r.plan(ctx, view.Run(), existing); err != nil {
		return nil, err
	}
	if c.DryRun {
		err = r.preview(ctx, existing)
	} else {
		err = r.carryOut(ctx)
	}
	if err != nil {
		return nil, markAccepted(meta, err)
	}
	return r.report, nil
}

// preview completes the report of a dry run.
func (r *restore) preview(ctx context.Context, existing *wpd.LogInfo) error {
	if err := r.checkAllowed(ctx, r.As, r.neededOnLog(existing)...); err != nil {
		return err
	}
	if existing != nil {
		r.report.Resumed = existing.Importing
		r.report.Existed = !existing.Importing
		if err := r.findTargets(ctx, nil); err != nil {
			return err
		}
	}
	if r.report.Existed {
		r.report.RetentionPaused = isPaused(*existing)
		return r.revisit(ctx)
	}
	r.previewTerms()
	return r.bringPositions(ctx)
}

// create makes the importing logs, or describes them and sets their hold again.
func (r *restore) create(ctx context.Context) (created importing.Created, _ error) {
	spec, err := r.spec()
	if err != nil {
		return created, err
	}
	err = retries.Import.Call(ctx, func() (err error) {
		created, err = r.imports.Create(ctx, spec)
		return err
	})
	if err != nil {
		return created, fmt.Errorf("create %s: %w", r.As, err)
	}
	return created, nil
}

func (r *restore) carryOut(ctx context.Context) error {
	created, err := r.create(ctx)
	if err != nil {
		return err
	}
	if err := r.findTargets(ctx, created.Logs); err != nil {
		return err
	}
	r.report.Resumed = created.Existed && !created.Promoted
	r.report.Existed = created.Promoted
	if !created.Promoted {
		if err := r.checkUntrimmed(created); err != nil {
			return &UnfinishedError{Name: r.As, Err: err}
		}
		if r.report.Existed, err = r.completeOrYield(ctx); err != nil {
			return &UnfinishedError{Name: r.As, Err: err}
		}
	}
	if r.report.Existed {
		if err := r.revisit(ctx); err != nil {
			return err
		}
	}
	info, err := infoOf(ctx, r.targets[0])
	if err != nil {
		return err
	}
	r.report.RetentionPaused = isPaused(info)
	if !r.report.Existed && r.logs[0].Config.Journal && info.Config.Durability != api.DurabilityJournal {
		r.note("%s had durability journal, and has durability bucket now, because the node is stateless and has no journal_buckets", r.As)
	}
	return nil
}

// UnfinishedError ends a restore whose log exists, and is not complete.
type UnfinishedError struct {
	Name string // in the cluster
	Err  error
}

func (e *UnfinishedError) Error() string {
	return fmt.Sprintf("the restore of %s is unfinished: %v", e.Name, e.Err)
}

func (e *UnfinishedError) Unwrap() error { return e.Err }

// yielding is how long a restore leaves the log to another one that has fenced it. Both may have lost partitions to the
// other, or the other may have died, so it then takes the log back. The time grows until one of them gets to the end.
var yielding = retry.Backoff{Min: 10 * time.Second, Max: 24 * time.Hour}

// completeOrYield returns once the log is promoted. byOther says that this call did not do that.
func (r *restore) completeOrYield(ctx context.Context) (byOther bool, _ error) {
	for n := 0; ; n++ {
		err := r.complete(ctx)
		fenced := errs.Has[*api.FencedError](err)
		if !fenced && !errors.Is(err, api.ErrInvalid) { // a promoted log refuses an importer as invalid
			return false, err
		}
		var wait time.Duration
		if fenced {
			r.Logger.Warn("another restore has taken over; waiting for it", "log", r.As)
			wait = yielding.Jittered(n)
		}
		switch promoted, waitErr := r.awaitPromotion(ctx, wait); {
		case promoted || waitErr != nil:
			return promoted, waitErr
		case !fenced:
			return false, err
		}
	}
}

func (r *restore) awaitPromotion(ctx context.Context, wait time.Duration) (promoted bool, _ error) {
	for deadline := time.Now().Add(wait); ; {
		info, err := infoOf(ctx, r.targets[0])
		if err != nil || !info.Importing {
			return err == nil, err
		}
		if !time.Now().Before(deadline) {
			return false, nil
		}
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return false, err
		}
	}
}

// complete does all that is left to do. Each step can be repeated.
func (r *restore) complete(ctx context.Context) error {
	steps := []func(context.Context) error{r.bringHolds, r.copyEntries, r.bringValueSpans, r.bringSnapshots, r.bringWriters, r.raiseTerms, r.bringPositions, r.checkAgain, r.endPause}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return retries.Import.Call(ctx, func() error { return r.imports.Promote(ctx, r.targets[0].ID()) })
}
