package connect

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestJournalsAreCopied: a sandbox sees what a killed node had only in its journal, and leaves that file alone.
func TestJournalsAreCopied(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx, mem, live, killed := t.Context(), blobtest.NewMem(), t.TempDir(), t.TempDir()
		config := func(dir string) node.Config {
			return node.Config{DataDir: filepath.Join(dir, "data"), JournalDir: filepath.Join(dir, "journals"), JournalCopies: 1, NoSync: true, MinFree: -1}
		}
		c := config(live)
		c.Store = blobstore.New(mem, blobstore.Options{})
		n, err := node.Open(ctx, c)
		require.NoError(t, err)
		defer func() { require.NoError(t, n.Close()) }()
		log, err := n.Client().Create(ctx, "log", wpd.LogConfig{Durability: wpd.DurabilityJournal})
		require.NoError(t, err)
		w, err := log.Writer(ctx)
		require.NoError(t, err)
		lsn, err := w.Append(ctx, []byte("x"))
		require.NoError(t, err)
		synctest.Wait()
		info, err := log.Info(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 1, info.NotUploaded)
		require.NoError(t, os.CopyFS(killed, os.DirFS(live)))
		files, err := filepath.Glob(filepath.Join(killed, "journals", "*", "*.journal"))
		require.NoError(t, err)
		require.Len(t, files, 1)
		before, err := os.ReadFile(files[0])
		require.NoError(t, err)

		copied, done, err := startInSandbox(ctx, blobstore.New(mem.Clone(), blobstore.Options{}), config(killed))
		require.NoError(t, err)
		log, err = copied.Client().Log(ctx, "log")
		require.NoError(t, err)
		tail, err := log.Tail(ctx)
		require.NoError(t, err)
		require.Equal(t, info.Tail, tail)
		require.GreaterOrEqual(t, tail, lsn)
		require.NoError(t, done())
		after, err := os.ReadFile(files[0])
		require.NoError(t, err)
		require.Equal(t, before, after)
	})
}
