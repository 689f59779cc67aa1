// Package mirrored tells a mirror's copies from other imports, by their import source.
package mirrored

import "strings"

// SourcePrefix begins the import source of every copy that a mirror creates. docs/internals/format.md specifies the rest.
const SourcePrefix = "Kafka cluster "

// Is reports whether an import source is a mirror's.
func Is(source string) bool { return strings.HasPrefix(source, SourcePrefix) }
