package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestLaggingNodeReadsWhatHasTheNameNow(t *testing.T) {
	t.Parallel()
	for read, c := range map[string]struct{ create, remove, first string }{
		"read px":       {"log create px", "log delete px --yes", "px"},
		"topic read px": {"topic create px --partitions 2", "topic delete px --yes", "px~0"},
	} {
		bubble.Test(t, func(t *testing.T) {
			cluster := testcluster.New(t, 3)
			cli := clitest.OnHost(t, cluster.Net.Host(testcluster.ClientHost))
			leader, follower := cluster.Node(cluster.Leader()), cluster.Node((cluster.Leader()+1)%3)
			current, lagging := cli.At("--addr", leader.Addr()), cli.At("--addr", follower.Addr())
			current.OK(strings.Fields(c.create)...)
			lagging.OK(strings.Fields(read)...)

			cluster.Cut(testcluster.Stalled, leader.Name, follower.Name)
			current.OK(strings.Fields(c.remove)...)
			current.OK(strings.Fields(c.create)...)
			current.OK("append", c.first, clitest.InputFile(t, "new\n"))
			time.AfterFunc(200*time.Millisecond, cluster.Heal)
			require.Contains(t, lagging.OK(strings.Fields(read)...), "new")
		})
	}
}
