package wal

import (
	"testing"

	"github.com/wpd-io/wpd/wal/internal/chains"
)

// SetStateBytesMax lowers the size at which a chain is replaced, for one test that is not parallel.
func SetStateBytesMax(t *testing.T, n int) {
	old := chains.StateBytesMax
	chains.StateBytesMax = n
	t.Cleanup(func() { chains.StateBytesMax = old })
}
