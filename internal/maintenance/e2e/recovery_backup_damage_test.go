package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
)

// A log stays on one chain twice in a row. The metadata keep the first stay although it is
// trimmed, and the compacted index has no trace of it.
func TestBackupInventsNoDamageInTrimmedStay(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		n := w.Node(0).Node()
		log := w.create("a", wpd.LogConfig{})
		w.append(log)
		require.NoError(w, n.Logs().Release(w.Context(), log.ID()))
		w.append(log)
		require.NoError(w, log.Trim(w.Context(), 2))
		w.gc()

		report, err := node.Backup(w.Context(), n, node.BackupConfig{ToStore: blobstore.New(blobtest.NewMem(), blobstore.Options{})})
		require.NoError(w, err)
		require.Equal(w, []backup.Range{{Log: "a", First: 2, End: 3}}, report.Logs)
	})
}
