package wal

import (
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/chains"
)

// Retains returns a function that reports whether the present state of a log is still in memory.
func (s *Service) Retains(t testing.TB, id fragment.LogID) func() bool {
	require.NotNil(t, s.logs.known(id))
	state := weak.Make(s.logs.known(id))
	return func() bool {
		runtime.GC()
		return state.Value() != nil
	}
}

// SetStateBytesMax lowers the size at which a chain is replaced, for one test that is not parallel.
func SetStateBytesMax(t *testing.T, n int) {
	old := chains.StateBytesMax
	chains.StateBytesMax = n
	t.Cleanup(func() { chains.StateBytesMax = old })
}

// Resident reports whether a log is in the table.
func (s *Service) Resident(id fragment.LogID) bool { return s.logs.known(id) != nil }

// Attached counts the logs on this node's chains.
func (s *Service) Attached() int { return s.logs.countAttached() }
