package readcmd

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/readrun"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// A node that is cut off serves what it has, unless --max-lag rules that out.
func TestReadMaxLag(t *testing.T) {
	code, _, stderr := clitest.Run("read", "a", "--max-lag=-1s")
	require.Equal(t, exit.Usage, code)
	require.Contains(t, stderr, "--max-lag")

	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		log, err := c.Node(0).Client().Create(t.Context(), "a", wpd.LogConfig{})
		require.NoError(t, err)
		open := func(maxLag time.Duration) error {
			read := readCommand{from: "earliest", format: "lines", maxLag: maxLag}
			s, err := read.parse(NewCommand(), time.Now())
			require.NoError(t, err)
			return readrun.FromLog(t.Context(), log, func() error { return nil }, &s)
		}
		require.NoError(t, open(time.Second))
		c.Partition(c.Names(0), c.Names(1, 2))
		time.Sleep(10 * time.Second)
		require.ErrorIs(t, open(time.Second), wpd.ErrUnavailable)
		require.NoError(t, open(time.Minute))
		require.NoError(t, open(0))
	})
}
