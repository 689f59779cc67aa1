package postgres

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// PrefetchDir is where the restore_command of a restored server reads ahead, relative to its data directory.
const PrefetchDir = "pg_wal/wpd_prefetch"

// RestoreConfig configures Restore.
type RestoreConfig struct {
	Name           string // of the database
	Dir            string // missing or empty
	Backup         string // an ID; empty means the newest that leads to the target
	Target         Target
	TargetTimeline uint32 // 0 means the newest
	Tablespaces    TablespaceMap
	Standby        bool
	// Failover, if set, is the client through which the old primary is fenced.
	Failover *wpd.Client
	// StandbyNames, if set, is the successor's synchronous_standby_names.
	StandbyNames *string
	// AcceptGap allows a restore that ends at a gap. FetchCommand must accept it too.
	AcceptGap bool
	// FetchCommand is a shell command that runs Fetch when the file's name and path are added to it.
	FetchCommand string
	// EndCommand is a shell command that runs EndRecovery.
	EndCommand string
	Progress   func(done, total int64)
	Logger     *slog.Logger
}

// Restored says what Restore did.
type Restored struct {
	Backup      Backup       `json:"backup"`
	Timeline    uint32       `json:"timeline"`
	WALEnd      Position     `json:"wal_end"` // as far as the WAL was stored when the restore began, or fenced
	Fenced      bool         `json:"fenced"`
	Tablespaces []Tablespace `json:"tablespaces,omitempty"` // with their new paths
	Damaged     []string     `json:"damaged,omitempty"`     // IDs of newer backups that could not be unpacked
	// StandbyNames is the successor's synchronous_standby_names.
	StandbyNames string   `json:"synchronous_standby_names,omitempty"`
	Start        []string `json:"start_command"`
	// Kept has the settings with which the server uses the original's addresses and files.
	Kept map[string]string `json:"kept_settings,omitempty"`
	// LastCommit is the time of the last commit or abort that recovery replays. It is zero if none follows the backup's start.
	LastCommit time.Time `json:"last_commit,omitzero"`

	limits serverLimits // the highest in the WAL that recovery replays
}

// Restore makes a data directory that recovers from the logs when PostgreSQL starts in it. If a backup
// is damaged, it takes an older one. It fences only after it has unpacked a backup and found its WAL.
// After an error the directories are empty.
func Restore(ctx context.Context, source Source, cfg RestoreConfig) (_ *Restored, err error) {
	if files, err := os.ReadDir(cfg.Dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	} else if len(files) > 0 {
		return nil, refuse(ErrConflict, "give a new or empty directory", "directory %s is not empty: it has %q", cfg.Dir, files[0].Name())
	}
	if cfg.Dir, err = filepath.Abs(cfg.Dir); err != nil {
		return nil, err
	}
	c, err := openCatalog(ctx, source, cfg.Name)
	if err != nil {
		return nil, err
	}
	damaged := map[string]error{}
	for {
		plan, err := c.planRestore(ctx, cfg, damaged)
		if err != nil {
			return nil, err
		}
		if plan.Tablespaces, err = cfg.Tablespaces.place(plan.Backup.Tablespaces, cfg.Dir); err != nil {
			return nil, err
		}
		if err := c.checkRecovery(ctx, cfg, plan); err != nil {
			return nil, err
		}
		chain, err := c.chain(plan.Backup)
		if err != nil {
			return nil, err
		}
		d, err := makeDirectory(cfg.Dir, plan.Tablespaces)
		if err != nil {
			return nil, err
		}
		failed, err := c.unpack(ctx, d, chain, cfg.Progress)
		if errors.Is(err, ErrGap) {
			damaged[failed.ID] = fmt.Errorf("backup %s is damaged: %w", failed.ID, err)
			if err := errors.Join(d.clear(), d.close()); err != nil {
				return nil, err
			}
			continue
		}
		if err != nil {
			err = fmt.Errorf("unpack backup %s: %w", failed.ID, err)
		} else {
			err = c.setUpRecovery(ctx, d, cfg, plan)
		}
		if err != nil {
			return nil, errors.Join(err, d.clear(), d.close())
		}
		for _, b := range c.backups {
			if damaged[b.ID] != nil {
				plan.Damaged = append(plan.Damaged, b.ID)
			}
		}
		for _, root := range d.roots {
			localdisk.InheritOwnerAll(root.Name())
		}
		cfg.warnAbout(chain)
		cfg.warnAboutKept(plan.Kept)
		return plan, d.close()
	}
}

func (cfg RestoreConfig) warnAbout(chain []Backup) {
	for _, b := range chain {
		if len(b.BadPages) > 0 {
			cfg.Logger.Warn("the server had pages with wrong checksums; an older backup may have them intact, and --backup selects it", "backup", b.ID, "first", b.BadPages[0])
		}
	}
	for old := range cfg.Tablespaces {
		if !slices.ContainsFunc(chain[len(chain)-1].Tablespaces, func(t Tablespace) bool { return filepath.Clean(t.Path) == old }) {
			cfg.Logger.Warn("the backup has no tablespace in this directory; --tablespace-map applies if the WAL creates one there", "directory", old)
		}
	}
}

// setUpRecovery configures an unpacked directory, and fences the old primary if it is for a successor.
func (c *catalog) setUpRecovery(ctx context.Context, d *directory, cfg RestoreConfig, plan *Restored) error {
	conf, err := adoptConfiguration(d, cfg.Logger)
	if err != nil {
		return err
	}
	plan.Start = conf.start
	plan.Kept = conf.keptSettings(cfg.Dir)
	// A copy has no receiver to wait for, and must not write to another archive of the original either.
	// Its subscriptions would advance the slots on their publishers, and the original would never get those rows.
	role := []setting{{restoredSetting, "copy " + cfg.Name}, {"synchronous_standby_names", ""}, {"archive_mode", "off"}, {"max_logical_replication_workers", "0"}}
	if cfg.Failover != nil {
		if role, err = c.successorSettings(ctx, cfg, conf); err != nil {
			return err
		}
		id := rand.Text()
		plan.StandbyNames, role = role[0].value, append(role, setting{restoredSetting, "failover " + id})
		if err := c.fenceFor(ctx, cfg, id, plan); err != nil {
			return err
		}
	}
	if err := conf.write(cfg, plan, role); err != nil {
		return err
	}
	return d.finish()
}

// fenceFor fences the old primary in favour of the successor with this ID, and notes where its WAL ends.
func (c *catalog) fenceFor(ctx context.Context, cfg RestoreConfig, id string, plan *Restored) error {
	newest := c.newest().ID
	checkWAL := func(c *catalog) (err error) {
		var gap error
		plan.WALEnd, _, gap, err = c.reach(ctx, plan.Backup, c.timeline(plan.Timeline))
		if err == nil && !cfg.AcceptGap && cfg.Target == (Target{}) {
			return gap
		}
		return err
	}
	last, err := c.readCommitSettings(ctx)
	if err != nil {
		return err
	}
	c, err = updateCatalog(ctx, cfg.Failover, cfg.Name, func(c *catalog) (*record, error) {
		if c.newest().ID != newest {
			return nil, refuse(ErrConflict, "check which server is the primary before you restore again", "another server began timeline %d during the restore; nothing was fenced", c.newest().ID)
		}
		if slices.Contains(c.removed, plan.Backup.ID) {
			return nil, refuse(ErrConflict, "restore again", "wpd pg expire removed backup %s during the restore; nothing was fenced", plan.Backup.ID)
		}
		return &record{Failover: id}, checkWAL(c)
	})
	if err != nil {
		return err
	}
	// The record stops receivers that connect, and the term stops the one that streams.
	if err := fence(ctx, cfg.Failover, walLog(cfg.Name, newest), uint64(newest)+1); err != nil {
		return fmt.Errorf("fence the old primary: %w", err)
	}
	if why := whyNotSynchronous(last.Standby, last.StandbyNames, last.Commit); last.Standby != "" && why != "" {
		cfg.Logger.Warn("stop the old primary now: wpd takes no more of its WAL, but it may still acknowledge commits, which the successor will lack", "last_seen", why)
	} else {
		cfg.Logger.Info("the old primary is fenced: wpd confirms no more of its commits; stop it if it still runs")
	}
	plan.Fenced = true
	return checkWAL(c)
}
