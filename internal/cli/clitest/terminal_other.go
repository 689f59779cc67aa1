//go:build !linux

package clitest

import (
	"os"
	"testing"
)

// OpenTerminal: terminals are made otherwise on every system.
func OpenTerminal(t *testing.T) (master, slave *os.File) {
	t.Skip("no pseudo-terminal: the tests know only Linux's")
	return nil, nil
}
