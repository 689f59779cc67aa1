package e2e

import (
	"testing"

	"github.com/wpd-io/wpd/internal/maintenance/backup"
)

// setRunsMax changes the limit of a history for one test.
func setRunsMax(t *testing.T, n uint64) {
	was := backup.RunsMax
	backup.RunsMax = n
	t.Cleanup(func() { backup.RunsMax = was })
}

// setSkipAfter makes a page of a listing so many keys for one test.
func setSkipAfter(t *testing.T, n int) {
	was := backup.SkipAfter
	backup.SkipAfter = n
	t.Cleanup(func() { backup.SkipAfter = was })
}
