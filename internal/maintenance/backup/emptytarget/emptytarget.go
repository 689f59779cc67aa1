// Package emptytarget decides what a backup does if its target is empty.
//
// Scripts move or delete their copy before each run, so a run to an earlier target starts a new copy and warns. A run
// is refused if the target's volume is known to be unmounted, because the copy would then go to the disk under the
// mount point. The cluster knows the mount points of its earlier backups, and /etc/fstab may list others.
package emptytarget

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/localdisk"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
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

// WithState returns r with what the metadata say of the cluster.
func (r Run) WithState(s *fsm.State) Run {
	r.Cluster = s.Cluster().ID.String()
	r.Incarnation = s.Cluster().Incarnation
	r.Targets = fsm.BackupTargets(s)
	return r
}

// WithStatus is WithState for a node's status.
func (r Run) WithStatus(s *adminv1.GetStatusResponse) Run {
	r.Cluster = s.GetClusterId()
	r.Incarnation = s.GetIncarnation()
	r.Targets = nil
	for _, b := range s.GetBackupTargets() {
		r.Targets = append(r.Targets, LastBackupOf(b))
	}
	return r
}

// LastBackupOf converts a backup as the admin service has it.
func LastBackupOf(b *adminv1.LastBackup) fsm.LastBackup {
	return fsm.LastBackup{
		Time: fragment.Micros(b.GetTimeMicros()), Target: b.GetTarget(), Incarnation: b.GetIncarnation(),
		MountPoint: b.GetMountPoint(), Keep: time.Duration(b.GetKeepMicros()) * time.Microsecond,
	}
}

// Admit returns the Keep of the run: its own, or else the period that was chosen for the target's earlier copy.
// Errors: api.ErrInvalid if the target's volume is not mounted.
func (r Run) Admit(ctx context.Context) (keep time.Duration, _ error) {
	dir := bucketurl.Dir(r.URL)
	known, isKnown := backup.Remembered(r.URL, r.Targets, r.Incarnation)
	if !isKnown {
		return cmp.Or(r.Keep, r.keepBeforeRecovery()), r.CheckVolume()
	}
	at := backup.RecordedTime(known)
	warning := "the target is empty, but the cluster was backed up to it at " + at.Format(backup.TimeLayout) + ", so the run starts a new copy"
	inherited := known.Keep
	if old, found := r.findRenamed(ctx, dir, at); found { // so its volume is mounted
		warning += "; the earlier copy is now " + old.dir
		inherited = old.Keep
	} else if err := r.CheckVolume(); err != nil {
		return 0, err
	}
	if r.Keep == 0 && inherited > 0 {
		warning += "; the new copy takes the earlier one's --keep"
	}
	r.Logger.Warn(warning)
	return cmp.Or(r.Keep, inherited), nil
}

// keepBeforeRecovery returns the period that was chosen for a copy of an earlier incarnation at the target, or 0.
func (r Run) keepBeforeRecovery() time.Duration {
	for _, b := range r.Targets {
		if _, same := backup.Remembered(r.URL, []fsm.LastBackup{b}, b.Incarnation); same {
			return b.Keep
		}
	}
	return 0
}

// CheckVolume returns an api.ErrInvalid if the target is a directory whose volume is known to be unmounted.
func (r Run) CheckVolume() error {
	dir := bucketurl.Dir(r.URL)
	if dir == "" {
		return nil
	}
	if r.root == nil {
		r.root = os.DirFS("/")
	}
	dir = localdisk.Resolve(dir) // before the table is read, because this may make an automounter mount the volume
	present, err := mountPoints(r.root, presentMounts)
	if err != nil {
		r.Logger.Warn("whether the target's volume is mounted is unknown", "err", err)
	}
	if len(present) == 0 {
		return nil
	}
	for _, b := range r.Targets {
		if contains(b.MountPoint, dir) && isUnmounted(b.MountPoint, dir, present) {
			return fmt.Errorf("%w: the backup to %s at %s went to a volume at %s, which is not mounted; mount it, or run wpd backup forget with that mount point if the volume is gone for good or belongs to another machine",
				api.ErrInvalid, b.Target, backup.RecordedTime(b).Format(backup.TimeLayout), b.MountPoint)
		}
	}
	configured, err := mountPoints(r.root, configuredMounts)
	if err != nil {
		r.Logger.Warn("whether the target's volume is mounted is unknown", "err", err)
	}
	for _, point := range configured {
		if isUnmounted(point, dir, present) {
			return fmt.Errorf("%w: the target is below %s, which is in /%s and is not mounted; mount it, or remove that line if the volume is gone for good",
				api.ErrInvalid, point, configuredMounts)
		}
	}
	return nil
}
