package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// A node that is cut off serves what it has only as far as --max-lag or --linearizable=false accepts that.
func TestReadMaxLag(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		w := clitest.OnHost(t, c.Net.Host(testcluster.ClientHost)).At("--addr", c.Node(0).Addr())
		require.Contains(t, w.Fails(exit.Usage, "read", "a", "--max-lag=-1s"), "--max-lag")
		w.OK("log", "create", "a")
		w.OK("read", "a", "--max-lag", "1s")

		c.Partition(c.Names(0), c.Names(1, 2))
		time.Sleep(10 * time.Second)
		w.Fails(exit.Unavailable, "read", "a", "--max-lag", "1s")
		w.OK("read", "a", "--max-lag", "1m")
		w.Fails(exit.Unavailable, "read", "a")
		w.OK("read", "a", "--linearizable=false")
	})
}
