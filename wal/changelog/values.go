package changelog

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/wal/logsettings"
	"github.com/wpd-io/wpd/wal/topics"
)

// values are settings as text, by name.
type values map[string]string

func text(v any) string { return fmt.Sprint(v) }

// valuesOf names the fields of a configuration after their flags, and a topic's other settings as Kafka does.
func valuesOf(c topics.Config) values {
	v := values{}
	for _, s := range logsettings.All {
		v[strings.ReplaceAll(s.Name, "-", "_")] = text(s.Value(&c.LogConfig).Interface())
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
