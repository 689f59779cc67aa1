package postgres

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
)

// PrefetchDir is where the restore_command of a restored server reads ahead, relative to its data directory.
const PrefetchDir = "pg_wal/wpd_prefetch"

// RestoreConfig configures Restore.
type RestoreConfig struct {
	Name string // of the database
	Dir  string // missing or empty
	// At most one target may be set. Without one, recovery goes on to the end of the WAL.
	TargetTime     time.Time
	TargetPosition Position
	TargetTimeline uint32 // 0 means the newest
	Standby        bool
	// Failover, if set, is the client through which the old primary is fenced.
	Failover *wpd.Client
	// AcceptGap allows a restore that ends at a gap. FetchCommand must accept it too.
	AcceptGap bool
	// FetchCommand is a shell command that runs Fetch when the file's name and path are added to it.
	FetchCommand string
	Progress     func(done, total int64)
	Logger       *slog.Logger
}

// Restored says what Restore did.
type Restored struct {
	Backup   Backup   `json:"backup"`
	Timeline uint32   `json:"timeline"`
	WALEnd   Position `json:"wal_end"` // as far as the WAL was stored when the restore began
	Fenced   bool     `json:"fenced"`
}

// Restore makes a data directory that recovers from the logs when PostgreSQL starts in it.
// It fences only after it has found a backup and its WAL. After an error the directory is empty.
func Restore(ctx context.Context, source Source, cfg RestoreConfig) (_ *Restored, err error) {
	if files, err := os.ReadDir(cfg.Dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	} else if len(files) > 0 {
		return nil, refuse(ErrConflict, "give a new or empty directory", "directory %s is not empty: it has %q", cfg.Dir, files[0].Name())
	}
	c, err := openCatalog(ctx, source, cfg.Name)
	if err != nil {
		return nil, err
	}
	plan, err := c.planRestore(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, err
	}
	if err := os.Chmod(cfg.Dir, 0o700); err != nil { // PostgreSQL insists
		return nil, err
	}
	root, err := os.OpenRoot(cfg.Dir)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			files, errList := fs.ReadDir(root.FS(), ".")
			err = errors.Join(err, errList)
			for _, file := range files {
				err = errors.Join(err, root.RemoveAll(file.Name()))
			}
		}
		err = errors.Join(err, root.Close())
	}()

	var failover string
	if cfg.Failover != nil {
		failover = rand.Text()
		if c, err = updateCatalog(ctx, cfg.Failover, cfg.Name, func(*catalog) (*record, error) { return &record{Failover: failover}, nil }); err != nil {
			return nil, err
		}
		// The record stops receivers that connect, and the term stops the one that streams.
		if err := fence(ctx, cfg.Failover, walLog(cfg.Name, c.newest().ID), c.newest().ID+1); err != nil {
			return nil, fmt.Errorf("fence the old primary: %w", err)
		}
		cfg.Logger.Info("the old primary is fenced: its commits wait from now on")
		if plan, err = c.planRestore(ctx, cfg); err != nil {
			return nil, err
		}
		plan.Fenced = true
	}
	log, err := c.openBackup(ctx, plan.Backup)
	if err != nil {
		return nil, err
	}
	if err := unpackBackup(ctx, root, log, plan.Backup, cfg.Progress); err != nil {
		return nil, fmt.Errorf("unpack backup %s: %w", plan.Backup.ID, err)
	}
	if _, err := root.Stat("postgresql.conf"); err != nil {
		cfg.Logger.Warn("the backup has no postgresql.conf, because the server kept it outside its data directory; PostgreSQL needs that file and pg_hba.conf")
	}
	return plan, finishDirectory(root, cfg.recoverySettings(plan.Timeline, failover), cfg.Standby)
}

// planRestore picks the newest backup that leads to the target.
func (c *catalog) planRestore(ctx context.Context, cfg RestoreConfig) (*Restored, error) {
	status := "wpd pg status " + c.name + " shows what can be restored"
	target := c.timeline(cmp.Or(cfg.TargetTimeline, c.newest().ID))
	if target == nil {
		return nil, refuse(wpd.ErrNotFound, status, "database %s has no timeline %d", c.name, cfg.TargetTimeline)
	}
	byTime, byPosition := !cfg.TargetTime.IsZero(), cfg.TargetPosition != 0
	refusal := refuse(wpd.ErrNotFound, "wpd pg backup takes one", "database %s has no backup that leads to timeline %d", c.name, target.ID)
	for _, b := range slices.Backward(c.backups) {
		if !target.includes(b.Timeline, b.End) {
			continue
		}
		if byTime && cfg.TargetTime.Before(b.Finished) || byPosition && cfg.TargetPosition < b.End {
			refusal = refuse(wpd.ErrNotFound, status, "the target is before the oldest backup, which ends at %v, at %s", b.End, b.Finished.Format(time.RFC3339Nano))
			continue
		}
		if _, err := c.openBackup(ctx, b); errors.Is(err, ErrGap) {
			cfg.Logger.Warn("skipping a backup that cannot be restored", "backup", b.ID, "error", err)
			refusal = err
			continue
		} else if err != nil {
			return nil, err
		}
		end, at, gap, err := c.reach(ctx, b, target)
		if err != nil {
			return nil, err
		}
		reached := byTime && !cfg.TargetTime.After(at) || byPosition && cfg.TargetPosition < end
		switch {
		case gap != nil && !cfg.AcceptGap && (!reached || byPosition && cfg.TargetPosition >= end.segmentStart(c.segmentSize())):
			return nil, gap
		case (byTime || byPosition) && !reached:
			return nil, refuse(wpd.ErrNotFound, "leave the target out to recover everything", "the target is not before the end of the stored WAL, %v at %s", end, at.Format(time.RFC3339Nano))
		case gap != nil && !reached:
			cfg.Logger.Warn("recovery will end at a gap, and later commits will be missing", "position", end)
		}
		return &Restored{Backup: b, Timeline: target.ID, WALEnd: end}, nil
	}
	return nil, refusal
}

// recoverySettings returns the lines to add to postgresql.auto.conf. They also reset what an
// earlier restore has left in the backup: the last line for a setting counts.
func (cfg RestoreConfig) recoverySettings(timeline uint32, failover string) string {
	var lines strings.Builder
	quote := strings.NewReplacer(`\`, `\\`, `'`, `''`, "\n", `\n`, "\r", `\r`)
	set := func(name, value string) { fmt.Fprintf(&lines, "%s = '%s'\n", name, quote.Replace(value)) }

	lines.WriteString("\n# Added by wpd pg restore.\n")
	// The shell takes a prefetched segment itself, because starting wpd costs more than replaying one.
	// It also maps the exit codes, for a program that fails before it can do so.
	set("restore_command", `mv "`+PrefetchDir+`/%f`+prefetchSuffix+`" "%p" 2>/dev/null || `+strings.ReplaceAll(cfg.FetchCommand, "%", "%%")+` "%f" "%p" || exit $(($? == 1 ? 1 : 200))`)
	set("recovery_end_command", "rm -rf "+PrefetchDir)
	for _, name := range []string{"recovery_target", "recovery_target_name", "recovery_target_xid", "recovery_target_time", "recovery_target_lsn", "primary_conninfo", "primary_slot_name"} {
		set(name, "")
	}
	if !cfg.TargetTime.IsZero() {
		set("recovery_target_time", cfg.TargetTime.UTC().Format("2006-01-02 15:04:05.999999+00"))
	}
	if cfg.TargetPosition != 0 {
		set("recovery_target_lsn", cfg.TargetPosition.String())
	}
	set("recovery_target_inclusive", "on")
	set("recovery_target_action", "promote")
	if cfg.Standby && cfg.TargetTimeline == 0 {
		set("recovery_target_timeline", "latest")
	} else {
		set("recovery_target_timeline", fmt.Sprint(timeline))
	}
	if failover != "" {
		set(restoredSetting, "failover "+failover)
		return lines.String()
	}
	// A copy has no receiver to wait for, and must not write to another archive of the original either.
	set(restoredSetting, "copy "+cfg.Name)
	set("synchronous_standby_names", "")
	set("archive_mode", "off")
	return lines.String()
}

// finishDirectory writes the settings and syncs everything. PostgreSQL does not start without its control
// file, so that gets its name last: a restore that was killed never looks finished.
func finishDirectory(root *os.Root, settings string, standby bool) error {
	const autoConf = "postgresql.auto.conf"
	old, err := root.ReadFile(autoConf)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	signal := "recovery.signal"
	if standby {
		signal = "standby.signal"
	}
	if err := errors.Join(root.RemoveAll("standby.signal"), root.RemoveAll("recovery.signal"),
		root.WriteFile(autoConf, append(old, settings...), 0o600), root.WriteFile(signal, nil, 0o600)); err != nil {
		return err
	}
	if err := syncTree(root); err != nil {
		return err
	}
	if err := root.Rename(controlFilePending, controlFile); err != nil {
		return err
	}
	return syncPath(root, filepath.Dir(controlFile))
}
