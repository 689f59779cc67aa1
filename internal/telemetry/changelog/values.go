package changelog

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/internal/contract/topics"
)

// values are settings as text, by name.
type values map[string]string

func text(v any) string { return fmt.Sprint(v) }

// valuesOf names the fields of a configuration after their flags, and a topic's other settings as Kafka does.
func valuesOf(c topics.Config) values {
	v := values{
		"entry_bytes_max":     text(c.EntryBytesMax),
		"dedicated":           text(c.Dedicated),
		"zone":                c.Zone,
		"retention_age":       text(c.RetentionAge),
		"retention_bytes":     text(c.RetentionBytes),
		"durability":          text(c.Durability),
		"content_type":        c.ContentType,
		"encrypt":             text(c.Encrypt),
		"producer_expiry":     text(c.ProducerExpiry),
		"compact":             text(c.Compaction.Enabled),
		"tombstone_age":       text(c.Compaction.TombstoneAge),
		"compact_min_lag":     text(c.Compaction.MinLag),
		"compact_max_lag":     text(c.Compaction.MaxLag),
		"compact_dirty_ratio": text(c.Compaction.DirtyRatio),
	}
	maps.Copy(v, c.Settings)
	delete(v, topics.InheritedKey)
	return v
}

// given removes the values that are zero.
func (v values) given() values {
	zero := valuesOf(topics.Config{})
	maps.DeleteFunc(v, func(name, value string) bool {
		standard, isField := zero[name]
		return isField && value == standard
	})
	return v
}

// differences returns both values of each setting that differs. One that is not set has the value "default".
func differences(before, after topics.Config) (old, next values) {
	old, next = valuesOf(before), valuesOf(after)
	old.addMissing(next)
	next.addMissing(old)
	for name, value := range old {
		if next[name] == value {
			delete(old, name)
			delete(next, name)
		}
	}
	return old, next
}

func (v values) addMissing(other values) {
	for name := range other {
		if _, set := v[name]; !set {
			v[name] = "default"
		}
	}
}

func (v values) group(name string) slog.Attr {
	var attrs []slog.Attr
	for _, key := range slices.Sorted(maps.Keys(v)) {
		attrs = append(attrs, slog.String(key, v[key]))
	}
	return slog.GroupAttrs(name, attrs...)
}
