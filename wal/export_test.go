package wal

import "testing"

// SetStateBytesMax lowers the size at which a chain is replaced, for one test that is not parallel.
func SetStateBytesMax(t *testing.T, n int) {
	old := stateBytesMax
	stateBytesMax = n
	t.Cleanup(func() { stateBytesMax = old })
}
