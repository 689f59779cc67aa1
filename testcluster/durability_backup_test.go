package testcluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
)

func (x *journaled) backUp(at int) (*backup.Report, error) {
	return node.Backup(x.Context(), x.Node(at).Node(), node.BackupConfig{ToStore: blobstore.New(blobtest.NewMem(), blobstore.Options{})})
}

func TestBackupWaitsForTheTakeover(t *testing.T) {
	inJournaled(t, 3, nil, func(x *journaled) {
		x.put(5, wpd.DurabilityJournal)
		x.Kill(0)
		require.Zero(x, x.inBucket())
		r, err := x.backUp(1)
		require.NoError(x, err)
		require.Equal(x, []backup.Range{{Log: "a", First: 1, End: 6}}, r.Logs)
		require.Empty(x, r.Incomplete)
	})
}

func TestBackupNamesLogsThatAreOnlyInJournals(t *testing.T) {
	inJournaled(t, 1, func(_ int, c *node.Config) { c.JournalCopies = 1 }, func(x *journaled) {
		x.put(5, wpd.DurabilityJournal)
		x.Kill(0)
		require.NoError(x, x.Node(0).rest())
		require.NoError(x, os.RemoveAll(filepath.Join(x.Node(0).Dir, "journal")))
		x.Start(0)
		r, err := x.backUp(0)
		require.ErrorAs(x, err, new(*api.IncompleteError))
		require.Equal(x, []string{"a"}, r.Incomplete)
		require.Equal(x, []backup.Range{{Log: "a", First: 1, End: 1}}, r.Logs)

		admin, err := client.DialAdmin(x.Context(), client.Config{Addrs: []string{x.Node(0).Addr()}, Dialer: x.Net.Host(ClientHost).Dial})
		require.NoError(x, err)
		defer admin.Close()
		for _, save := range []func(context.Context, io.Writer) error{x.Node(0).Node().SaveSnapshot, admin.SaveSnapshot} {
			var snapshot bytes.Buffer
			var incomplete *api.IncompleteError
			require.ErrorAs(x, save(x.Context(), &snapshot), &incomplete)
			require.Equal(x, []string{"a"}, incomplete.Logs)
			_, err = fsm.Restore(&snapshot, nil)
			require.NoError(x, err, "it is saved all the same")
		}
	})
}

// A forced recovery gets the journals of running nodes: in place, or as copies.
func TestJournalsInUseDoNotCount(t *testing.T) {
	for _, place := range []string{"data directory", "journal directory", "copy"} {
		t.Run(place, func(t *testing.T) {
			dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
			inJournaled(t, 3, func(i int, c *node.Config) {
				if place == "journal directory" {
					c.JournalDir = dirs[i]
				}
			}, func(x *journaled) {
				x.put(3, wpd.DurabilityJournal)
				for i := range dirs {
					switch own := filepath.Join(x.Node(i).Dir, "journal"); place {
					case "data directory":
						dirs[i] = own
					case "copy":
						require.NoError(x, os.CopyFS(dirs[i], os.DirFS(own)))
					}
				}
				store := x.Store.(*blobtest.Mem).Clone()
				if place != "copy" { // only the locks tell
					for _, key := range store.Keys("nodes/") {
						require.NoError(x, store.Delete(x.Context(), key))
					}
				}
				run := func(accept bool) (lost int, err error) {
					r, err := node.OpenRecovery(x.Context(), node.RecoverConfig{
						Store: blobstore.New(keepOpen{store}, blobstore.Options{}), DataDir: x.TempDir(), JournalDirs: dirs,
						Force: true, AcceptJournalLoss: accept, Alive: func(context.Context, string, string) bool { return false },
					})
					require.NoError(x, err)
					preview, err := r.Look(x.Context())
					require.NoError(x, err)
					require.Len(x, preview.Lost, 1)
					done, err := r.Run(x.Context())
					if err == nil {
						lost = len(done.Lost)
					}
					return lost, errors.Join(err, r.Close())
				}
				_, err := run(false)
				require.ErrorAs(x, err, new(*recovery.JournalLossError))
				require.ErrorContains(x, err, "is in use by")
				require.Empty(x, store.Keys("incarnations/"))
				lost, err := run(true)
				require.NoError(x, err)
				require.Equal(x, 1, lost)
				x.put(1, wpd.DurabilityJournal)
			})
		})
	}
}
