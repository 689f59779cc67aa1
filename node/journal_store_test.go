package node_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/segment/journal/journaltest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestJournalLifetime follows another node's journal of an open chain: it survives a restart, is
// missed when its file is gone, and is deleted for good after the seal.
func TestJournalLifetime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 3)
		log, err := c.Client().Create(ctx, "log", wpd.LogConfig{})
		require.NoError(t, err)
		w, err := log.Writer(ctx)
		require.NoError(t, err)
		_, err = w.Append(ctx, []byte("x"))
		require.NoError(t, err)
		info, err := log.Info(ctx)
		require.NoError(t, err)
		var writer, peer *testcluster.Node
		for _, i := range c.All() {
			if n := c.Node(i); n.Name == info.Writer {
				writer = n
			} else {
				peer = n
			}
		}
		restart := func() {
			peer.Kill()
			require.NoError(t, peer.Start(ctx))
		}
		send := func(m journal.Member) error {
			return m.Replicate(ctx, info.Epoch, &journaltest.Script{Batches: []journal.Batch{journaltest.Batch(0, 1, 2, 4, 100)}})
		}
		fence := func() (held journal.Held) {
			c.Await("the peer answers", func() bool {
				held, err = node.RemoteJournals(writer.Node(), peer.Node()).Fence(ctx, info.Epoch, nil)
				return err == nil
			})
			return held
		}
		require.ErrorIs(t, send(node.Journals(peer.Node())), io.EOF)
		restart()
		held := fence()
		require.True(t, held.Intact)
		require.Len(t, held.Records, 2)

		files, err := filepath.Glob(filepath.Join(peer.Dir, "journal", "*", "*.journal"))
		require.NoError(t, err)
		require.Len(t, files, 1)
		require.NoError(t, os.Remove(files[0]))
		restart()
		require.False(t, fence().Intact)

		require.NoError(t, writer.Stop())
		c.Await("the journal is deleted", func() bool { return len(node.Journals(peer.Node()).Epochs()) == 0 })
		require.NoError(t, writer.Start(ctx))
		restart()
		require.ErrorIs(t, send(node.Journals(peer.Node())), journal.ErrFenced)
		require.NoFileExists(t, files[0])
	})
}

func TestJournalSettings(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	for want, c := range map[string]node.Config{
		"copies is 2, want 3, or 1": {JournalCopies: 2},
		"want 128 MiB to 4 GiB":     {JournalBytes: 1 << 20},
		"is inside the bucket":      {JournalDir: filepath.Join(dir, "bucket", "j")},
		"not a directory":           {JournalDir: file},
	} {
		c.Bucket, c.DataDir, c.NoSync, c.MinFree = "file://"+filepath.Join(dir, "bucket"), filepath.Join(dir, "data"), true, -1
		_, err := node.Open(t.Context(), c)
		require.ErrorContains(t, err, want)
	}
}
