package postgres

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
)

// abandonedAfter is how long an unfinished backup must have been idle before Expire removes it.
const abandonedAfter = time.Hour

// pauseMin is the shortest time between backups that can count as a pause.
const pauseMin = time.Hour

// ExpireConfig says which backups Expire keeps. If both limits are set, it keeps what either asks for.
type ExpireConfig struct {
	Name     string        // of the database
	Keep     int           // this many backups
	KeepFor  time.Duration // what restores any moment of this window
	Progress func(done, total int64)
	Logger   *slog.Logger
}

// Expired says what Expire did.
type Expired struct {
	Kept    []string `json:"kept"`              // IDs of backups
	Removed []string `json:"removed"`           // also of interrupted ones
	WALFrom Position `json:"wal_from"`          // older WAL is trimmed
	Damaged []string `json:"damaged,omitempty"` // kept, but not counted
}

// Expire keeps the newest backups that lead to the newest timeline, those that they are increments to, and all backups
// after the oldest of them. It removes the others, and the WAL that only they need. A second run finishes an interrupted one.
func Expire(ctx context.Context, client *wpd.Client, cfg ExpireConfig) (*Expired, error) {
	e, err := newExpiry(cfg)
	if err != nil {
		return nil, err
	}
	c, err := updateCatalog(ctx, client, cfg.Name, func(c *catalog) (*record, error) { return e.oldBackups(ctx, c) })
	if err != nil {
		return nil, err
	}
	result := &Expired{Kept: []string{}}
	result.Removed, err = removeUnfinished(ctx, client, cfg.Name, isAbandoned)
	if err != nil || len(c.backups) == 0 {
		return result, err
	}
	e.addKept(result, c)
	for _, t := range c.timelines {
		if err := c.trimWAL(ctx, client, t, result.WALFrom); err != nil {
			return result, err
		}
	}
	return result, nil
}

func isAbandoned(info wpd.LogInfo) bool {
	return time.Since(info.Created) > abandonedAfter && time.Since(info.LastAppend) > abandonedAfter
}

type expiry struct {
	ExpireConfig
	read map[string]error // the backups that were read in full, with their damage
}

func newExpiry(cfg ExpireConfig) (*expiry, error) {
	if cfg.Keep < 1 && cfg.KeepFor <= 0 {
		return nil, refuse(wpd.ErrInvalid, "", "nothing says which backups to keep; want a number of 1 or more, or a window of time")
	}
	return &expiry{ExpireConfig: cfg, read: map[string]error{}}, nil
}

// oldBackups returns the record that removes the backups that are not kept; nil if there is none.
func (e *expiry) oldBackups(ctx context.Context, c *catalog) (*record, error) {
	oldest, err := e.oldestToKeep(ctx, c)
	if oldest == 0 || err != nil {
		return nil, err
	}
	var r record
	for _, b := range c.backups[:oldest] {
		r.Removed = append(r.Removed, b.ID)
	}
	return &r, nil
}

// addKept fills in the backups that are left in a catalog, and the WAL that they need.
func (e *expiry) addKept(result *Expired, c *catalog) {
	result.WALFrom = ^Position(0)
	for _, b := range c.backups {
		result.Kept = append(result.Kept, b.ID)
		if e.read[b.ID] != nil {
			result.Damaged = append(result.Damaged, b.ID)
		}
		result.WALFrom = min(result.WALFrom, b.Start.segmentStart(c.segmentSize()))
	}
}

// oldestToKeep returns an index of the catalog's backups. Before it lets any go, it reads in full
// the backup that completes the number or the window: a damaged one must not displace one that is whole.
func (e *expiry) oldestToKeep(ctx context.Context, c *catalog) (int, error) {
	if c.failover != "" {
		e.Logger.Warn("keeping all backups until a receiver has reached the successor: its timeline may begin before the newest ones")
		return 0, nil
	}
	left := e.Keep
	since := windowEnd(c.backups, e.KeepFor, time.Now()).Add(-e.KeepFor)
	for i, b := range slices.Backward(c.backups) {
		if !c.newest().includes(b.Timeline, b.End) {
			continue
		}
		err := c.checkUsable(ctx, b, e.read)
		if err == nil && !c.holdsBadPages(b) {
			left--
			inWindow := e.KeepFor > 0 && b.Finished.After(since)
			if left > 0 || inWindow {
				continue
			}
			oldest := c.oldestNeeded(i)
			if oldest == 0 {
				return 0, nil
			}
			if err = e.readWhole(ctx, c, b); err == nil {
				return oldest, nil
			}
		}
		if err != nil && !errors.Is(err, ErrGap) {
			return 0, err
		}
		if err == nil {
			err = errors.New("it has pages with wrong checksums, and an older backup has none")
		}
		e.Logger.Warn("a backup does not count", "backup", b.ID, "reason", err)
	}
	return 0, nil
}

// windowEnd returns the time from which a window counts back. That is now, except after an unusual pause of the backups,
// which is also what a jump of the clock looks like. The window then stays at the last backup before the pause, until
// backups have been taken again for as long as the pause lasted, and at most for the window's length.
func windowEnd(backups []Backup, window time.Duration, now time.Time) time.Time {
	for i := 1; i < len(backups); i++ {
		paused, resumed := backups[i].Finished, now
		if i+1 < len(backups) {
			resumed = backups[i+1].Finished
		}
		pause := resumed.Sub(paused)
		usual := paused.Sub(backups[i-1].Finished)
		unusual := pause > max(2*usual, window/10, pauseMin)
		if unusual && now.Sub(resumed) < min(pause, window) {
			return paused
		}
	}
	return now
}

// holdsBadPages reports whether b restores pages with wrong checksums, which an older backup and the WAL may repair.
func (c *catalog) holdsBadPages(b Backup) bool {
	bad := func(b Backup) bool {
		chain, err := c.chain(b)
		return err != nil || slices.ContainsFunc(chain, func(part Backup) bool { return len(part.BadPages) > 0 })
	}
	return bad(b) && slices.ContainsFunc(c.backups, func(older Backup) bool { return older.Finished.Before(b.Finished) && !bad(older) })
}

// oldestNeeded returns the index of the oldest backup that those from index first on need.
func (c *catalog) oldestNeeded(first int) int {
	for i := len(c.backups) - 1; i >= first; i-- {
		if parent := slices.IndexFunc(c.backups, func(b Backup) bool { return b.ID == c.backups[i].Parent }); parent >= 0 {
			first = min(first, parent)
		}
	}
	return first
}

// readWhole reads all that makes a restore of b consistent. Damage is an ErrGap.
func (e *expiry) readWhole(ctx context.Context, c *catalog, b Backup) error {
	chain, err := c.chain(b)
	if err != nil {
		return err
	}
	for _, part := range chain {
		err, ok := e.read[part.ID]
		if !ok {
			var done int64
			progress := func(n int64) {
				done += n
				e.Progress(done, part.Bytes)
			}
			err = c.readBackup(ctx, part, progress, func(string, io.Reader) error { return nil })
			e.read[part.ID] = err
		}
		if err != nil {
			return err
		}
	}
	return c.scanWAL(ctx, c.timeline(b.Timeline), b.Start, b.End, func(*walRecord) bool { return true })
}

// walTrim returns the trim of the entries before a position; zero if there is none. The last entry stays, because it
// says where the timeline ends.
func (c *catalog) walTrim(ctx context.Context, t *timeline, before Position) (Release, error) {
	w, err := c.openWAL(ctx, t)
	if err != nil {
		return Release{}, err
	}
	e, err := w.seek(ctx, before, 0)
	if err != nil || e.lsn == 0 || e.start > before {
		return Release{}, err
	}
	return Release{Log: w.log.name, ID: w.log.id, Before: e.lsn}, nil
}

func (c *catalog) trimWAL(ctx context.Context, client *wpd.Client, t *timeline, before Position) error {
	trim, err := c.walTrim(ctx, t, before)
	if err != nil || trim.Before == 0 {
		return err
	}
	log, err := client.Log(ctx, trim.Log)
	if err != nil {
		return err
	}
	return log.Trim(ctx, trim.Before)
}

// backupLogs returns the logs of all backups, finished or not, by their IDs.
func backupLogs(ctx context.Context, client *wpd.Client, name string) (map[string]wpd.LogInfo, error) {
	logs := map[string]wpd.LogInfo{}
	for info, err := range client.KnownLogs(ctx, baseLog(name, "")) {
		if err != nil {
			return nil, err
		}
		id := strings.TrimPrefix(info.Name, baseLog(name, ""))
		if _, err := time.Parse(backupIDLayout, id); err == nil {
			logs[id] = info
		}
	}
	return logs, nil
}

// unfinished returns the record that removes the unfinished backups for which abandoned is true; nil if there is none.
func (c *catalog) unfinished(logs map[string]wpd.LogInfo, abandoned func(wpd.LogInfo) bool) *record {
	var r record
	for id, info := range logs {
		if !slices.ContainsFunc(c.backups, func(b Backup) bool { return b.ID == id }) && !slices.Contains(c.removed, id) && abandoned(info) {
			r.Removed = append(r.Removed, id)
		}
	}
	if r.Removed == nil {
		return nil
	}
	return &r
}

// removeUnfinished deletes the logs of removed backups, and those of unfinished ones for which abandoned
// is true. It records the removal first, so that a backup that still runs cannot finish without its log.
func removeUnfinished(ctx context.Context, client *wpd.Client, name string, abandoned func(wpd.LogInfo) bool) ([]string, error) {
	logs, err := backupLogs(ctx, client, name)
	if err != nil {
		return nil, err
	}
	c, err := updateCatalog(ctx, client, name, func(c *catalog) (*record, error) { return c.unfinished(logs, abandoned), nil })
	if err != nil {
		return nil, err
	}
	deleted := []string{}
	for _, id := range c.removed {
		if info, ok := logs[id]; ok {
			if err := client.Delete(ctx, info.Name); err != nil && !errors.Is(err, wpd.ErrNotFound) {
				return deleted, err
			}
			deleted = append(deleted, id)
		}
	}
	return deleted, nil
}
