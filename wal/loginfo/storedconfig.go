package loginfo

import (
	"cmp"
	"reflect"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logsettings"
	"github.com/wpd-io/wpd/wal/streams"
)

// StoredConfig converts settings that have passed logsettings.Check. The caller adds the attributes, which hold the content
// type and the time to live, and the key.
func StoredConfig(c api.LogConfig) fsm.LogConfig {
	c.EntryBytesMax = cmp.Or(c.EntryBytesMax, fragment.EntryBytesDefault)
	config := fsm.LogConfig{Journal: c.Durability == api.DurabilityJournal}
	for _, s := range logsettings.All {
		if s.Stored == "" {
			continue
		}
		field := fieldOf(&config, s.Stored)
		if d, isDuration := s.Field(&c).(*time.Duration); isDuration {
			field.SetInt(micros(*d))
		} else {
			field.Set(s.Value(&c))
		}
	}
	return config
}

// SettingsOf returns the settings of a log that has a configuration in the metadata.
func SettingsOf(config fsm.LogConfig) api.LogConfig {
	var info api.LogInfo
	streams.Describe(config.Attributes, &info)
	c := api.LogConfig{ContentType: info.Config.ContentType, TTL: info.Config.TTL, Encrypt: !config.Key.IsZero()}
	if config.Journal {
		c.Durability = api.DurabilityJournal
	}
	for _, s := range logsettings.All {
		if s.Stored == "" {
			continue
		}
		field := fieldOf(&config, s.Stored)
		if d, isDuration := s.Field(&c).(*time.Duration); isDuration {
			*d = time.Duration(field.Int()) * time.Microsecond
		} else {
			s.Value(&c).Set(field)
		}
	}
	return c
}

func fieldOf(config *fsm.LogConfig, path string) reflect.Value {
	v := reflect.ValueOf(config).Elem()
	for name := range strings.SplitSeq(path, ".") {
		v = v.FieldByName(name)
	}
	return v
}

// micros does not round a duration down to 0, which would mean that it is not set.
func micros(d time.Duration) int64 { return max(d.Microseconds(), min(int64(d), 1)) }
