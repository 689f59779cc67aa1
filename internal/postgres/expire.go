package postgres

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
)

// abandonedAfter is how long an unfinished backup must have been idle before Expire removes it.
const abandonedAfter = time.Hour

// Expired says what Expire did.
type Expired struct {
	Kept    []string `json:"kept"`     // IDs of backups
	Removed []string `json:"removed"`  // also of interrupted ones
	WALFrom Position `json:"wal_from"` // older WAL is trimmed
}

// Expire keeps the newest keep backups that lead to the newest timeline, and all backups after the oldest
// of them. It removes the others, and the WAL that only they need. A second run finishes an interrupted one.
func Expire(ctx context.Context, client *wpd.Client, name string, keep int) (*Expired, error) {
	if keep < 1 {
		return nil, refuse(wpd.ErrInvalid, "", "the number of backups to keep is %d; want 1 or more", keep)
	}
	c, err := updateCatalog(ctx, client, name, func(c *catalog) (*record, error) {
		oldest, left := len(c.backups), keep
		for ; oldest > 0 && left > 0; oldest-- {
			b := c.backups[oldest-1]
			if !c.newest().includes(b.Timeline, b.End) {
				continue
			}
			// A backup that cannot be restored must not displace one that can.
			if _, err := c.openBackup(ctx, b); err == nil {
				left--
			} else if !errors.Is(err, ErrGap) {
				return nil, err
			}
		}
		if oldest == 0 {
			return nil, nil
		}
		var r record
		for _, b := range c.backups[:oldest] {
			r.Removed = append(r.Removed, b.ID)
		}
		return &r, nil
	})
	if err != nil {
		return nil, err
	}
	result := &Expired{Kept: []string{}}
	result.Removed, err = removeUnfinished(ctx, client, name, func(info wpd.LogInfo) bool {
		return time.Since(info.Created) > abandonedAfter && time.Since(info.LastAppend) > abandonedAfter
	})
	if err != nil || len(c.backups) == 0 {
		return result, err
	}
	result.WALFrom = ^Position(0)
	for _, b := range c.backups {
		result.Kept = append(result.Kept, b.ID)
		result.WALFrom = min(result.WALFrom, b.Start.segmentStart(c.segmentSize()))
	}
	for _, t := range c.timelines {
		if err := c.trimWAL(ctx, client, t, result.WALFrom); err != nil {
			return result, err
		}
	}
	return result, nil
}

// trimWAL trims the entries before a position. The last entry stays, because it says where the timeline ends.
func (c *catalog) trimWAL(ctx context.Context, client *wpd.Client, t *timeline, before Position) error {
	w, err := c.openWAL(ctx, t)
	if err != nil {
		return err
	}
	e, err := w.seek(ctx, before, 0)
	if err != nil || e.lsn == 0 || e.start > before {
		return err
	}
	log, err := client.Log(ctx, w.log.name)
	if err != nil {
		return err
	}
	return log.Trim(ctx, e.lsn)
}

// removeUnfinished deletes the logs of removed backups, and those of unfinished ones for which abandoned
// is true. It records the removal first, so that a backup that still runs cannot finish without its log.
func removeUnfinished(ctx context.Context, client *wpd.Client, name string, abandoned func(wpd.LogInfo) bool) ([]string, error) {
	logs := map[string]wpd.LogInfo{}
	for info, err := range client.Logs(ctx, baseLog(name, "")) {
		if err != nil {
			return nil, err
		}
		id := strings.TrimPrefix(info.Name, baseLog(name, ""))
		if _, err := time.Parse(backupIDLayout, id); err == nil {
			logs[id] = info
		}
	}
	c, err := updateCatalog(ctx, client, name, func(c *catalog) (*record, error) {
		var r record
		for id, info := range logs {
			if !slices.ContainsFunc(c.backups, func(b Backup) bool { return b.ID == id }) && !slices.Contains(c.removed, id) && abandoned(info) {
				r.Removed = append(r.Removed, id)
			}
		}
		if r.Removed == nil {
			return nil, nil
		}
		return &r, nil
	})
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
