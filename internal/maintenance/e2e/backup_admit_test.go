package e2e

import (
	"context"
	"io"
	"iter"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// inside is a prefix of a store, under a name that does not show it.
type inside struct {
	blobstore.Raw
	prefix string
}

func (p inside) Create(ctx context.Context, key string, parts [][]byte) error {
	return p.Raw.Create(ctx, p.prefix+key, parts)
}

func (p inside) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	return p.Raw.ReadRange(ctx, p.prefix+key, offset, length)
}

func (p inside) Delete(ctx context.Context, key string) error { return p.Raw.Delete(ctx, p.prefix+key) }

func (p inside) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for key, err := range p.Raw.List(ctx, p.prefix+prefix, p.prefix+after) {
			if !yield(strings.TrimPrefix(key, p.prefix), err) {
				return
			}
		}
	}
}

func TestRefusalsChangeNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, other := newBackupWorld(t), newBackupWorld(t)
		w.append("a", 3)
		w.backUp()
		other.backUp()
		refused := func(c backup.Config, under *blobtest.Mem, why string) {
			t.Helper()
			must(c.Moment(t.Context(), io.Discard)) // the node cuts for it, once
			before := objects(under)
			_, err := backup.Run(t.Context(), c)
			require.ErrorIs(t, err, api.ErrInvalid)
			require.ErrorContains(t, err, why)
			require.Equal(t, before, objects(under))
		}
		into := func(target *blobtest.Mem, why string) {
			t.Helper()
			refused(w.config(w.source, target), target, why)
		}
		into(w.source, "the cluster's own bucket")
		refused(w.config(w.source, inside{w.source, "chains/copy/"}), w.source, "lies inside it")
		into(other.source, "the bucket of another cluster")
		into(other.target, "a backup of another cluster")

		around := blobtest.NewMem()
		for key, b := range objects(w.source) {
			around.Put("wal/"+key, []byte(b))
		}
		refused(w.config(inside{around, "wal/"}, around), around, "not empty")

		used := w.target.Clone()
		used.Put(fragment.BootKey("n9-1234", 1), []byte("{}\n"))
		into(used, "a node or a recovery has used it")

		recovered := w.target.Clone()
		recoverOn(t, homeOn(t, recovered))
		into(recovered, "a cluster was recovered from it")

		empty := blobtest.NewMem()
		refused(w.config(other.source, empty), empty, "the source is not the bucket of cluster")
		refused(w.config(w.target, empty), empty, "the source is a backup copy")

		require.NoError(t, w.proc.Stop())
		recoverOn(t, w.home)
		w.start()
		into(w.target, "restored or recovered as incarnation 2")
		w.target = empty
		requireRestores(t, w.target, w.backUp().Logs)
	})
}

func TestBackupNeedsUpgrade(t *testing.T) {
	s := fsm.New()
	_, err := s.Apply(1, fsm.NewInitCluster(fragment.ClusterID{1}, 1))
	require.NoError(t, err)
	target := blobtest.NewMem()
	_, err = backup.Run(t.Context(), backup.Config{
		Moment: withoutMoment(func(_ context.Context, w io.Writer) error { return s.Snapshot(w) }),
		Source: open(blobtest.NewMem()), Target: open(target), Logger: discard,
	})
	require.Equal(t, &api.LevelError{Need: 2, Have: 1}, err)
	require.Empty(t, target.Keys(""))
}

// A data directory knows of more than a copy holds, so its node would give LSNs out again.
func TestNoNodeStartsOnCopy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 3)
		w.backUp()
		w.append("a", 3)
		w.proc.Crash()
		before := objects(w.target)
		w.home.Raw = w.target
		_, err := w.home.Start(t.Context())
		require.ErrorIs(t, err, node.ErrBackupCopy)
		require.Equal(t, before, objects(w.target))
	})
}
