// Package emptytarget decides what a backup does if its target is empty.
//
// Scripts move or delete their copy before each run, so a run to an earlier target starts a new copy and warns. It is
// refused only if the target's volume is known to be unmounted, because the copy would then fill the disk under the
// mount point. A new target on such a volume gets a warning.
package emptytarget

import (
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/bucketurl"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/wal/api"
)

// Run is a backup whose target is empty.
type Run struct {
	URL    string        // of the target, as the cluster records it
	Keep   time.Duration // see backup.Config.Keep
	Logger *slog.Logger

	Cluster     string
	Incarnation uint64
	Targets     []fsm.LastBackup // the cluster's last backup to each

	root fs.FS // has the tables of mounts; nil: this machine's
}

// Admit returns the Keep of the run: its own, or else the period of the copy that was renamed.
// Errors: api.ErrInvalid if the target's volume is not mounted.
func (r Run) Admit(ctx context.Context) (keep time.Duration, _ error) {
	dir := bucketurl.Dir(r.URL)
	known, ok := backup.Remembered(r.URL, r.Targets, r.Incarnation)
	if !ok {
		if point := r.missingMount(dir); point != "" {
			r.Logger.Warn(fmt.Sprintf("%s is in /%s and is not mounted, so the copy goes to the disk under it", point, configuredMounts))
		}
		return r.Keep, nil
	}
	at := backup.RecordedTime(known)
	empty := "the target is empty, but the cluster was backed up to it at " + at.Format(backup.TimeLayout)
	warning := empty + ", so the run starts a new copy"

	if old, found := r.findRenamed(ctx, dir, at); found { // so its volume is mounted
		warning += "; the earlier copy is now " + old.dir
		keep = r.Keep
		if keep == 0 && old.Keep > 0 {
			keep = old.Keep
			warning += ", and the new one takes its --keep"
		}
		r.Logger.Warn(warning)
		return keep, nil
	}

	if point := r.missingMount(dir); point != "" {
		return 0, fmt.Errorf("%w: %s, and %s is in /%s and is not mounted; mount it, or remove that line if the volume is gone for good",
			api.ErrInvalid, empty, point, configuredMounts)
	}
	if r.Keep == 0 {
		warning += ", which keeps only its last run until you give --keep"
	}
	if dir != "" {
		warning += "; if the earlier copy was not moved or deleted, check that its volume is mounted"
	}
	r.Logger.Warn(warning)
	return r.Keep, nil
}

// missingMount returns "" unless the volume of dir is known to be unmounted. dir is empty for a cloud's bucket.
func (r Run) missingMount(dir string) string {
	if dir == "" {
		return ""
	}
	if r.root == nil {
		r.root = os.DirFS("/")
	}
	point, err := unmountedAbove(r.root, dir)
	if err != nil {
		r.Logger.Warn("whether the target's volume is mounted is unknown", "err", err)
	}
	return point
}
