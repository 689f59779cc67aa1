package node_test

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

// archive makes the reads of the keys with a prefix fail as those of archived objects do.
func archive(f *blobtest.Faults, prefix string, store underStore) *blobtest.Rule {
	return f.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: prefix, Before: blobstore.ErrArchived, Match: func(op blobtest.Op) bool {
		_, exists := store.Object(op.Key)
		return exists
	}})
}

func requireArchived(t *testing.T, err error, what string) {
	t.Helper()
	require.ErrorContains(t, err, blobstore.ErrArchived.Error(), what)
	require.NotErrorIs(t, err, fs.ErrNotExist, what)
	require.NotErrorIs(t, err, fragment.ErrCorrupt, what)
	require.NotErrorAs(t, err, new(*wpd.DataLossError), what)
}

// TestArchivedObject: a client of a node learns at once which object is archived, and goes on after its restore.
func TestArchivedObject(t *testing.T) {
	for _, prefix := range []string{"chains/", "index/"} {
		t.Run(prefix, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w, mem := newWorld(t)
				w.Network = &testcluster.Network{}
				p := start(t, w)
				put(t, openWriter(t, create(t, p, "a")), many("a")...)
				stop(t, p)
				p = start(t, w)
				defer stop(t, p)
				rule := archive(p.Faults, prefix, mem)

				began := time.Now()
				log, err := p.Client().Log(t.Context(), "a")
				if err == nil {
					for _, err = range log.Read(t.Context(), wpd.Earliest, wpd.Follow()) {
						break
					}
				}
				requireArchived(t, err, "read")
				require.ErrorIs(t, err, wpd.ErrArchived)
				require.ErrorContains(t, err, prefix)
				require.Less(t, time.Since(began), 10*time.Millisecond, "nothing waits for another attempt")

				_, err = p.Node.Verify(t.Context(), func(_, _ uint64) {})
				requireArchived(t, err, "verify")
				require.ErrorIs(t, err, wpd.ErrArchived)
				_, err = node.Backup(t.Context(), p.Node, node.BackupConfig{ToStore: blobstore.New(blobtest.NewMem(), blobstore.Options{})})
				requireArchived(t, err, "backup")
				require.ErrorIs(t, err, blobstore.ErrArchived)

				rule.Remove()
				require.Len(t, content(t, p, "a"), len(many("a")))
			})
		})
	}
}

// TestArchivedObjectOffline archives each object of a crashed node's bucket in turn. A verification or a recovery that
// reads it must name it, and must not go on as if it were lost.
func TestArchivedObjectOffline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, mem := newWorld(t)
		for _, end := range []func(*testcluster.Proc){func(p *testcluster.Proc) { stop(t, p) }, (*testcluster.Proc).Crash} {
			p := start(t, w)
			put(t, openWriter(t, create(t, p, "a")), many("a")[:10]...)
			end(p)
		}
		dir := t.TempDir()
		commands := map[string]func(ctx context.Context, b *blobstore.Bucket, n int) error{
			"verify": func(ctx context.Context, b *blobstore.Bucket, _ int) error {
				_, err := offline.Verify(ctx, b, offline.VerifyOptions{})
				return err
			},
			"recover": func(ctx context.Context, b *blobstore.Bucket, n int) error {
				r, err := node.OpenRecovery(ctx, node.RecoverConfig{Store: b, DataDir: filepath.Join(dir, fmt.Sprint(n))})
				if err != nil {
					return err
				}
				defer func() { require.NoError(t, r.Close()) }()
				if _, err := r.Look(ctx); err != nil {
					return err
				}
				_, err = r.Run(ctx)
				return err
			},
		}
		for name, run := range commands {
			met := 0
			for n, key := range mem.Keys("") {
				faults := blobtest.NewFaults(mem.Clone())
				rule := archive(faults, key, mem)
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				err := run(ctx, blobstore.New(faults, blobstore.Options{}), n)
				require.NoError(t, ctx.Err(), "%s waits for %s", name, key)
				cancel()
				if rule.Hits() == 0 {
					require.NoError(t, err)
					continue
				}
				met++
				requireArchived(t, err, name+" without "+key)
				require.ErrorIs(t, err, blobstore.ErrArchived, "%s without %s", name, key)
				require.ErrorContains(t, err, key)
			}
			require.Greater(t, met, 3, name)
		}
	})
}
