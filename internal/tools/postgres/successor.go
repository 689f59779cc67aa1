package postgres

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// commitSettings is an entry of the settings log: how a primary's commits waited, as its receiver saw it.
// A backup is too old to tell, and may not have the configuration at all.
type commitSettings struct {
	Standby      string `json:"standby"` // the receiver's name
	StandbyNames string `json:"synchronous_standby_names"`
	Commit       string `json:"synchronous_commit"`
	place
}

func settingsLog(name string) string { return name + "/settings" }

// readCommitSettings returns the last entry of the settings log. It is zero if there is none to read.
func (c *catalog) readCommitSettings(ctx context.Context) (settings commitSettings, err error) {
	log, err := c.source(ctx, settingsLog(c.name))
	if errors.Is(err, wpd.ErrNotFound) || err == nil && log.tail == 1 {
		return settings, nil
	} else if err != nil {
		return settings, err
	}
	for e, err := range log.read(ctx, log.tail-1, log.tail, 1) {
		if errs.Has[*wpd.TrimmedError](err) || errs.Has[*wpd.DataLossError](err) {
			break // the caller does without
		} else if err != nil {
			return settings, fmt.Errorf("read %s: %w", log.name, err)
		}
		if err := json.Unmarshal(e.Data, &settings); err != nil {
			return settings, refuse(ErrConflict, "delete that log", "entry %d of log %s is no record of wpd pg: %v", e.LSN, log.name, err)
		}
	}
	return settings, nil
}

// storeCommitSettings appends to the settings log, unless its last entry says the same.
func (c *catalog) storeCommitSettings(ctx context.Context, client *wpd.Client, settings commitSettings) error {
	if last, err := c.readCommitSettings(ctx); err != nil || reflect.DeepEqual(last, settings) {
		return err
	}
	data, err := json.Marshal(settings)
	if err != nil {
		return err
	}
	log, err := client.Log(ctx, settingsLog(c.name))
	if errors.Is(err, wpd.ErrNotFound) {
		log, err = c.createLog(ctx, client, settingsLog(c.name), wpd.LogConfig{})
	}
	if err != nil {
		return err
	}
	w, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	_, err = w.Append(ctx, data)
	return errors.Join(err, w.Close())
}

// successorSettings returns synchronous_standby_names, and then any other setting that makes a successor's commits
// wait as the original's did. The original may have begun to wait a moment before it was lost, and no receiver
// has seen that. So a successor waits for wpd unless the administrator says otherwise.
func (c *catalog) successorSettings(ctx context.Context, cfg RestoreConfig, conf *configuration) ([]setting, error) {
	if cfg.StandbyNames != nil {
		return []setting{{"synchronous_standby_names", *cfg.StandbyNames}}, nil
	}
	last, err := c.readCommitSettings(ctx)
	if err != nil {
		return nil, err
	}
	names := last.StandbyNames
	if last.Standby == "" { // the receiver's name is unknown, and the backup's list probably has it
		last.Standby, names = "wpd", conf.get("synchronous_standby_names")
	} else if !namesStandby(names, last.Standby) {
		names = ""
	}
	if names == "" {
		if names = last.Standby; !slotPattern.MatchString(names) || names[0] <= '9' {
			names = `"` + strings.ReplaceAll(names, `"`, `""`) + `"`
		}
	}
	all := []setting{{"synchronous_standby_names", names}}
	commit := cmp.Or(conf.get("synchronous_commit"), "on")
	if waits := last.Commit == "on" || strings.HasPrefix(last.Commit, "remote_"); waits && last.Commit != commit {
		commit, all = last.Commit, append(all, setting{"synchronous_commit", last.Commit})
	}
	if why := whyNotSynchronous(last.Standby, names, commit); why != "" {
		cfg.Logger.Warn("like the original, the successor can commit without wpd: " + why)
	}
	return all, nil
}

// namesStandby reports whether a value of synchronous_standby_names lets this standby confirm commits.
func namesStandby(standbys, name string) bool {
	for _, word := range strings.FieldsFunc(standbys, func(r rune) bool { return strings.ContainsRune("(),", r) }) {
		if word = strings.Trim(strings.TrimSpace(word), `"`); word == "*" || strings.EqualFold(word, name) {
			return true
		}
	}
	return false
}
