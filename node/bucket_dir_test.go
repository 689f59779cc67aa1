package node_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// An empty directory in the bucket's place is what a node sees after a lazy unmount.
func TestBucketDirectoryAwayIsAnOutage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "objects")
		config := node.Config{Bucket: "file://" + filepath.ToSlash(dir), DataDir: t.TempDir(), NoSync: true}
		n, err := node.Open(t.Context(), config)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, n.Close()) })

		require.NoError(t, os.Rename(dir, dir+".away"))
		require.NoError(t, os.Mkdir(dir, 0o700))
		log, err := n.Client().Create(t.Context(), "a", wpd.LogConfig{Dedicated: true})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		w, err := log.Writer(ctx)
		if err == nil {
			_, err = w.Append(ctx, []byte("during"))
		}
		require.ErrorIs(t, err, wpd.ErrUnavailable)
		<-ctx.Done()
		cause := dir + " was unmounted, moved or replaced"
		require.ErrorContains(t, n.Ready(t.Context()), cause)
		status, err := n.Status(t.Context())
		require.NoError(t, err)
		require.Contains(t, status.GetOutage().GetCause(), cause)

		require.NoError(t, os.Remove(dir), "it is empty")
		require.NoError(t, os.Rename(dir+".away", dir))
		put(t, openWriter(t, log), "after")
		require.NoError(t, n.Close())

		restarted, err := node.Open(t.Context(), config)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, restarted.Close()) })
		log, err = restarted.Client().Log(t.Context(), "a")
		require.NoError(t, err)
		entry, err := log.Get(t.Context(), 1)
		require.NoError(t, err)
		require.Equal(t, "after", string(entry.Data))
	})
}
