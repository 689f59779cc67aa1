package e2e

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/wal/offline"
)

// A fragment's directory grows with its logs, so a read of it for each of them would be quadratic.
func TestFinderReadsAFragmentOnceForAllItsLogs(t *testing.T) {
	const logs = 200
	w := chaintest.New(t)
	w.Mem.Put(fragment.ClusterKey, fmt.Appendf(nil, `{"version":1,"cluster":%q}`, fragment.ClusterID{1}))
	for range logs {
		w.Append(w.Log(fsm.LogConfig{}), 1, 10)
	}
	w.Flush()
	meter := &chaintest.Meter{Raw: w.Mem}
	finder, err := offline.NewFinder(t.Context(), blobstore.New(meter, blobstore.Options{}), offline.Options{})
	require.NoError(t, err)
	cost := meter.During(func() {
		found, err := finder.Find(t.Context(), []fragment.Epoch{chaintest.Epoch})
		require.NoError(t, err)
		require.Len(t, found[0].Stays, logs)
	})
	require.Less(t, int(cost.Requests), logs/10)
}
