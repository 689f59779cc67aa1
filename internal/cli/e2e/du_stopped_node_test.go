package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestDuOutlastsAStoppedNode(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		cli := clitest.OnHost(t, c.Net.Host(testcluster.ClientHost)).At("--addr", c.Node(c.Leader()).Addr())
		gone := (c.Leader() + 1) % 3
		c.Kill(gone)
		code, stdout, stderr := cli.Run("du")
		require.Zero(t, code, stderr)
		require.Contains(t, stdout, "(total)")
		require.Contains(t, stderr, "leave out the requests of node "+c.Node(gone).Name)
	})
}
