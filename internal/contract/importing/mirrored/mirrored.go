// Package mirrored tells a mirror's copies from other imports, by their import source, and has the state that they keep.
package mirrored

import (
	"maps"
	"slices"
	"strings"
)

// SourcePrefix begins the import source of every copy that a mirror creates. docs/internals/format.md specifies the rest.
const SourcePrefix = "Kafka cluster "

// Is reports whether an import source is a mirror's.
func Is(source string) bool { return strings.HasPrefix(source, SourcePrefix) }

// State is fsm.MirrorState.
type State struct {
	Overrides             []string
	StopCause, StopReason string
}

// ParseOverrides returns the values of State.Overrides by name, in a map that the caller may change.
func ParseOverrides(pairs []string) map[string]string {
	values := make(map[string]string)
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		values[name] = value
	}
	return values
}

// FormatOverrides reverses ParseOverrides.
func FormatOverrides(values map[string]string) (pairs []string) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		pairs = append(pairs, name+"="+values[name])
	}
	return pairs
}
