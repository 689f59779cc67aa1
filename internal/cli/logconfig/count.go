package logconfig

import "github.com/wpd-io/wpd/internal/cli/output"

// CountText shows a number of entries or records, and says what else it counts. Outside of a cleaned part it
// is a number of LSNs: uncleaned says that there are such. imported says that an import may have skipped some.
func CountText(n uint64, uncleaned, imported bool) string {
	text := output.Count(n)
	if !uncleaned {
		return text
	}
	if imported {
		return "at most " + text + ", counting any transaction markers, chunks of large values and what the import skipped"
	}
	return text + ", counting any transaction markers, aborted writes and chunks of large values"
}
