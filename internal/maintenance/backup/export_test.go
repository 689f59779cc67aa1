package backup

import "testing"

// SetRunsMax changes the limit of a history for one test.
func SetRunsMax(t *testing.T, n uint64) {
	was := runsMax
	runsMax = n
	t.Cleanup(func() { runsMax = was })
}

// SetSkipAfter makes a page of a listing so many keys for one test.
func SetSkipAfter(t *testing.T, n int) {
	was := skipAfter
	skipAfter = n
	t.Cleanup(func() { skipAfter = was })
}
