package catalog

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// Every partition's record repeats its topic's settings, so they have little room. The names of
// all settings alone would nearly fill it. Settings that do not fit are stored under short keys.

// shortKeys and longKeys map a setting's name to its short key and back; docs/internals/format.md defines it.
var shortKeys, longKeys = func() (short, long map[string]string) {
	short, long = make(map[string]string), make(map[string]string)
	for _, s := range topics.Settings {
		if s.Name != topics.CleanupPolicy {
			key := topics.ShortKey(s.Name)
			short[s.Name], long[key] = key, s.Name
		}
	}
	return short, long
}()

func renamed(settings, keys map[string]string) map[string]string {
	out := make(map[string]string, len(settings))
	for key, value := range settings {
		out[cmp.Or(keys[key], key)] = value
	}
	return out
}

// encodeSettings returns settings as the metadata keep them.
func encodeSettings(settings map[string]string) (string, error) {
	for key, value := range settings {
		for _, r := range key + value {
			if r < ' ' || r > '~' {
				return "", fmt.Errorf("%w: the setting %.100q has the character %q, want printable ASCII", api.ErrInvalid, key, r)
			}
		}
	}
	text, err := json.Marshal(settings)
	if err != nil || len(text) <= topics.SettingsBytesMax {
		return string(text), err
	}
	if text, err = json.Marshal(renamed(settings, shortKeys)); len(text) > topics.SettingsBytesMax {
		err = &api.LimitError{What: "bytes of a topic's settings", Limit: topics.SettingsBytesMax, Value: uint64(len(text))}
	}
	return string(text), err
}

func decodeSettings(text string) (settings map[string]string, _ error) {
	if text == "" {
		return nil, nil
	}
	if err := json.Unmarshal([]byte(text), &settings); err != nil {
		return nil, err
	}
	return renamed(settings, longKeys), nil
}

// Completed returns a new configuration of a single log with what its topic's settings add, as
// topics.Config.SetLogConfig does. For example, cleaning must not begin without min.compaction.lag.ms.
// It refuses a durability that cannot meet min.insync.replicas.
func (c *Catalog) Completed(ctx context.Context, id fragment.LogID, next api.LogConfig) (api.LogConfig, error) {
	if !next.Compaction.Enabled && next.Durability != api.DurabilityJournal {
		return next, nil
	}
	if err := c.Meta.Confirm(ctx); err != nil {
		return next, err
	}
	l, err := c.Meta.Log(id)
	if err != nil {
		return next, err
	}
	t, err := c.describe(l.Name, l.Name, l.Config, l.Created)
	if err != nil {
		return next, err
	}
	withDurability := t.Config
	withDurability.Durability = next.Durability
	err = withDurability.CheckNamingDefaults(func(tried topics.Config) error {
		tried.Durability = next.Durability // the caller's choice, even if it equals a default
		return topics.CheckChange(t.Config, tried)
	})
	if err != nil {
		return next, err
	}
	if !next.Compaction.Enabled {
		return next, nil
	}
	t.Config.SetLogConfig(next)
	return t.Config.LogConfig, nil
}
