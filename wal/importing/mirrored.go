package importing

import (
	"maps"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fragment"
)

// MirrorSourcePrefix begins the import source of every copy that a mirror creates. docs/internals/format.md specifies the rest.
const MirrorSourcePrefix = "Kafka cluster "

// IsMirrored reports whether an import source is a mirror's.
func IsMirrored(source string) bool { return strings.HasPrefix(source, MirrorSourcePrefix) }

// IsRestoring reports whether a log's import is an unfinished restore. A mirror's copy is meant to be read while it is behind.
func IsRestoring(i *fragment.Import) bool { return i.Active() && !IsMirrored(i.Source) }

// MirrorState is fsm.MirrorState.
type MirrorState struct {
	Overrides             []string
	StopCause, StopReason string
	Warnings              []string
}

// The words of MirrorState.Warnings; docs/internals/format.md specifies them.
const (
	WarningDeletions = "deletions"
	WarningUnshared  = "unshared"
)

// ExplainWarning returns the sentence for a word of MirrorState.Warnings.
func ExplainWarning(word string) string {
	switch word {
	case WarningDeletions:
		return "a mirror has warned that it may have missed tombstones, so the copy may keep keys that were deleted"
	case WarningUnshared:
		return "a mirror has warned that no shared record could be compared; if the source was truncated or recovered before that, the copy joins two histories"
	}
	return "a mirror of a later release has stored the warning " + word
}

// ParseOverrides returns the values of MirrorState.Overrides by name, in a map that the caller may change.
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
