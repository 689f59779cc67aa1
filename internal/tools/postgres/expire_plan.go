package postgres

import (
	"context"
	"encoding/json"

	"github.com/wpd-io/wpd"
)

// Release is a log that Expire deletes or trims.
type Release struct {
	Log    string
	ID     wpd.LogID
	Before wpd.LSN // of a trim; 0: the log is deleted
}

// PlanExpire returns what Expire would return now, and the logs that it would change. It reads as much as
// Expire does, and changes nothing.
func PlanExpire(ctx context.Context, client *wpd.Client, cfg ExpireConfig) (*Expired, []Release, error) {
	e, err := newExpiry(cfg)
	if err != nil {
		return nil, nil, err
	}
	c, err := openCatalog(ctx, ClientSource(client), cfg.Name)
	if err != nil {
		return nil, nil, err
	}
	old, err := e.oldBackups(ctx, c)
	if err != nil {
		return nil, nil, err
	}
	if err := c.pretend(old); err != nil {
		return nil, nil, err
	}
	logs, err := backupLogs(ctx, client, cfg.Name)
	if err != nil {
		return nil, nil, err
	}
	if err := c.pretend(c.unfinished(logs, isAbandoned)); err != nil {
		return nil, nil, err
	}

	result := &Expired{Kept: []string{}, Removed: []string{}}
	var releases []Release
	for _, id := range c.removed {
		if info, ok := logs[id]; ok {
			result.Removed = append(result.Removed, id)
			releases = append(releases, Release{Log: info.Name, ID: info.ID})
		}
	}
	if len(c.backups) == 0 {
		return result, releases, nil
	}
	e.addKept(result, c)
	for _, t := range c.timelines {
		trim, err := c.walTrim(ctx, t, result.WALFrom)
		if err != nil {
			return nil, nil, err
		}
		if trim.Before != 0 {
			releases = append(releases, trim)
		}
	}
	return result, releases, nil
}

// pretend applies a record to this copy of the catalog alone. r may be nil.
func (c *catalog) pretend(r *record) error {
	if r == nil {
		return nil
	}
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return c.apply(data)
}
