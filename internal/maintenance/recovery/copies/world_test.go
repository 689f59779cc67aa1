package copies_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const epoch = chaintest.Epoch

var cluster = fragment.ClusterID{1}

// world has a log whose LSNs 1 to 4 are in the fragments of the same numbers, in one cut. Its backup is empty.
type world struct {
	*chaintest.World
	t         *testing.T
	log       fragment.LogID
	batches   []fragment.Batch
	backupMem *blobtest.Mem
	backup    *blobstore.Bucket
}

func inWorld(t *testing.T, test func(*testing.T, *world)) {
	bubble.Test(t, func(t *testing.T) {
		w := &world{World: chaintest.New(t), t: t, backupMem: blobtest.NewMem()}
		w.backup = blobstore.New(w.backupMem, blobstore.Options{HedgePercent: -1})
		w.Mem.Put(fragment.ClusterKey, fmt.Appendf(nil, `{"version":1,"cluster":%q}`, cluster))
		w.log = w.Log(fsm.LogConfig{Compaction: fragment.Compaction{Enabled: true}})
		w.Fragments(4, 20, w.log)
		w.Cut()
		w.batches, _, _ = w.Read(w.log)
		test(t, w)
	})
}

func (w *world) backUp() {
	save := func(ctx context.Context, to io.Writer) (backup.Moment, error) {
		return backup.Moment{Failure: "the writers were not asked"}, w.Snapshot(ctx, to)
	}
	_, err := backup.Run(w.t.Context(), backup.Config{Moment: save, Source: w.Store, Target: w.backup, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(w.t, err)
}

func (w *world) openBackup() *copies.Backup {
	b, err := copies.Open(w.t.Context(), w.backup, w.Store, cluster)
	require.NoError(w.t, err)
	return b
}

func (w *world) entries(from, to fragment.LSN) copies.Entries {
	return copies.Entries{Epoch: epoch, Log: w.log, Attachment: fragment.Attachment(w.log), From: from, To: to}
}

func (w *world) holder(key string, from, to fragment.LSN) copies.Holder {
	return copies.Holder{Key: key, Entries: w.entries(from, to)}
}

func fragmentKey(n uint64) string { return fragment.ChainKey(epoch, n) }

// packKey returns the key of the bucket's only pack.
func (w *world) packKey() string {
	packs := slices.DeleteFunc(w.Mem.Keys(fragment.PacksPrefix()), func(key string) bool {
		_, id, err := fragment.ParsePackKey(key)
		return err != nil || id.N == 0
	})
	require.Len(w.t, packs, 1)
	return packs[0]
}

// damageEntry flips a bit of one batch in an object.
func (w *world) damageEntry(mem *blobtest.Mem, key string, lsn fragment.LSN) {
	data := object(w.t, mem, key)
	batch := w.batches[lsn-1].Bytes()
	at := bytes.Index(data, batch)
	require.GreaterOrEqual(w.t, at, 0)
	data[at+len(batch)-1] ^= 1
	mem.Put(key, data)
}

func object(t *testing.T, mem *blobtest.Mem, key string) []byte {
	data, ok := mem.Object(key)
	require.True(t, ok, key)
	return slices.Clone(data)
}

func lose(t *testing.T, mem *blobtest.Mem, keys ...string) {
	for _, key := range keys {
		require.True(t, mem.Lose(key), key)
	}
}
