package devcluster

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTakenPortsDoNotComeAgain(t *testing.T) {
	const n = 3 * PortSpacing
	taken := map[int]bool{}
	for range (endPort-firstPort)/n - 1 {
		first := takePorts(n)
		for port := first; port < first+n; port++ {
			require.False(t, taken[port], "port %d", port)
			require.True(t, firstPort <= port && port < endPort, "port %d", port)
			taken[port] = true
		}
	}
}
