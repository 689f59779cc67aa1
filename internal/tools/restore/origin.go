package restore

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
)

// origin is what the source of an importing log says of its restore.
type origin struct {
	name   string // in the backup
	time   string // of the run, as --at takes it
	run    string // its backup.RunInfo.ID
	choice uint32 // the checksum of Config.AtText
}

// originFormat is stored in the metadata, and a later release must be able to resume from it.
const originFormat = importing.RestorePrefix + "%s at %s (run %s %08x)"

// undated stands for the time of a run that an earlier release has made.
const undated = "unknown"

func (o origin) String() string { return fmt.Sprintf(originFormat, o.name, o.time, o.run, o.choice) }

func parseOrigin(text string) (o origin, ok bool) {
	_, err := fmt.Sscanf(text, originFormat, &o.name, &o.time, &o.run, &o.choice)
	return o, err == nil && o.String() == text
}

func (r *restore) choice() uint32 { return crc32.ChecksumIEEE([]byte(r.AtText)) }

func (r *restore) newOrigin(name string, run backup.RunInfo) origin {
	o := origin{name: name, time: undated, run: run.ID, choice: r.choice()}
	if !run.Time.IsZero() {
		o.time = run.Time.Format(backup.TimeLayout)
	}
	return o
}

// chooseRun opens the run to restore from. existing describes the first log of an earlier restore of the same thing,
// whose origin it sets. It is nil if the name is free.
func (r *restore) chooseRun(ctx context.Context) (_ *backup.View, existing *wpd.LogInfo, _ error) {
	existing, err := r.findExisting(ctx)
	if err != nil {
		return nil, nil, err
	}
	if existing == nil {
		view, err := backup.OpenAt(ctx, r.Copy, r.At)
		return view, nil, err
	}
	o, isRestore := parseOrigin(existing.ImportSource)
	switch {
	case existing.ImportSource == "":
		return nil, nil, fmt.Errorf("%w: %s is taken, and a restore never overwrites a log", api.ErrExists, r.As)
	case !isRestore || !slices.Contains(spellings(r.Name), o.name):
		return nil, nil, fmt.Errorf("%w: %s is an import of something else: %s", api.ErrExists, r.As, existing.ImportSource)
	}
	r.origin = o
	var view *backup.View
	if existing.Importing && o.choice == r.choice() {
		view, err = r.reopen(ctx)
		return view, existing, err
	}
	if view, err = backup.OpenAt(ctx, r.Copy, r.At); err != nil {
		return nil, nil, err
	}
	if view.Run().ID != o.run {
		return nil, nil, r.otherRun(*existing, view.Run())
	}
	return view, existing, nil
}

// reopen opens the run of an unfinished restore.
func (r *restore) reopen(ctx context.Context) (*backup.View, error) {
	view, err := backup.OpenRun(ctx, r.Copy, r.origin.run)
	if !errors.Is(err, backup.ErrRunGone) {
		return view, err
	}
	if last, err := backup.OpenAt(ctx, r.Copy, r.At); err == nil && !r.origin.isOf(last.Run()) {
		return nil, r.otherCluster()
	}
	return nil, &UnfinishedError{Name: r.As, Err: fmt.Errorf("%w of %s, which it was begun from", backup.ErrRunGone, r.origin.time)}
}

// isOf reports whether the origin's run is of the same cluster as another.
func (o origin) isOf(run backup.RunInfo) bool {
	return strings.HasPrefix(o.run, run.Cluster)
}

func (r *restore) otherCluster() error {
	return fmt.Errorf("%w: %s is a restore from the backup of another cluster: %s", api.ErrExists, r.As, r.origin)
}

func (r *restore) otherRun(existing wpd.LogInfo, chosen backup.RunInfo) error {
	if !r.origin.isOf(chosen) {
		return r.otherCluster()
	}
	state := "a complete"
	if existing.Importing {
		state = "an unfinished"
	}
	return fmt.Errorf("%w: %s is %s restore from the run of %s, and not from %s", api.ErrExists, r.As, state, r.origin.time, chosen)
}
