package cluster

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestCommitsWaitWhileTheDataDirIsAway(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir, b := filepath.Join(t.TempDir(), "data"), newBucket()
		m := open(t, dir, b)
		propose(t, m, "before")
		require.NoError(t, os.Rename(dir, dir+".away"))
		require.NoError(t, os.Mkdir(dir, 0o700))
		committed := make(chan error, 1)
		go func() {
			_, err := m.Propose(t.Context(), fsm.NewCreateLog("during", fsm.LogConfig{EntryBytesMax: 1 << 20}, 7))
			committed <- err
		}()
		time.Sleep(2 * spaceInterval) // of the bubble
		require.Empty(t, committed)
		require.ErrorContains(t, m.Space(), dir+" was unmounted, moved or replaced")

		require.NoError(t, os.Remove(dir), "it is empty")
		require.NoError(t, os.Rename(dir+".away", dir))
		require.NoError(t, <-committed)
		time.Sleep(2 * spaceInterval)
		require.NoError(t, m.Space())
		require.NoError(t, m.Close())
		require.Equal(t, []string{"before", "during"}, logNames(open(t, dir, b)))
	})
}
