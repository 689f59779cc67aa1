package e2e

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/offline"
)

var journalLog = wpd.LogConfig{Durability: wpd.DurabilityJournal}

// world is a cluster in which no log moves and no journal is uploaded unless the test asks.
// Entry n of each log has the text n.
type world struct {
	*testing.T
	*testcluster.Cluster
	counts map[string]int // acknowledged entries, by log
}

func inWorld(t *testing.T, nodes int, config func(*node.Config), script func(w *world)) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, nodes, testcluster.WithConfig(func(_ int, c *node.Config) {
			c.Log.UploadInterval = 10 * time.Minute
			c.Cluster.MovesPerSecond = -1
			if config != nil {
				config(c)
			}
		}))
		time.Sleep(time.Second) // each node has heard of the others' leases
		script(&world{T: t, Cluster: c, counts: make(map[string]int)})
	})
}

type keepOpen struct{ blobstore.Raw }

func (keepOpen) Close() error { return nil }

func (w *world) bucket() *blobstore.Bucket {
	return blobstore.New(keepOpen{w.Store}, blobstore.Options{})
}

func (w *world) create(name string, c wpd.LogConfig) *wpd.Log {
	log, err := w.Client().Create(w.Context(), name, c)
	require.NoError(w, err)
	return log
}

func (w *world) move(log *wpd.Log, to int) {
	_, err := w.Node(to).Node().MoveLog(w.Context(), log.Name(), w.Node(to).Name)
	require.NoError(w, err)
}

func (w *world) append(log *wpd.Log) {
	writer, err := log.Writer(w.Context())
	require.NoError(w, err)
	w.counts[log.Name()]++
	n := w.counts[log.Name()]
	lsn, err := writer.AppendAsync(w.Context(), wpd.Entry{Data: fmt.Append(nil, n)}).Wait(w.Context())
	require.NoError(w, err)
	require.EqualValues(w, n, lsn)
	require.NoError(w, writer.Close())
}

func (w *world) gc() {
	_, err := w.Node(0).Client().Service().RunGC(w.Context(), logservice.EmptyingCycle)
	require.NoError(w, err)
}

// loseAll kills all nodes and empties their data directories. It returns a copy of each one's journals.
func (w *world) loseAll() (journals []string) {
	w.Kill(w.All()...)
	for _, i := range w.All() {
		journals = append(journals, filepath.Join(w.SaveDir(i), "journal"))
		w.Wipe(i)
	}
	return journals
}

// recover recovers the bucket into node 0's data directory.
func (w *world) recover(c node.RecoverConfig) (preview, report *adopt.Report, err error) {
	c.Store = w.bucket()
	c.DataDir = w.Node(0).Dir
	c.Name = w.Node(0).Name
	r, err := node.OpenRecovery(w.Context(), c)
	require.NoError(w, err)
	defer func() { require.NoError(w, r.Close()) }()
	preview, err = r.Look(w.Context())
	require.NoError(w, err)
	report, err = r.Run(w.Context())
	return preview, report, err
}

// recoverWhole recovers, and requires that nothing is lost or reported as lost.
func (w *world) recoverWhole(c node.RecoverConfig) *adopt.Report {
	preview, report, err := w.recover(c)
	require.NoError(w, err)
	for _, r := range []*adopt.Report{preview, report} {
		require.Empty(w, r.Lost)
		require.Empty(w, r.Conflicts)
		require.Empty(w, r.MayBeAhead)
	}
	w.Start(0)
	w.gc()
	for name := range w.counts {
		log, err := w.Node(0).Client().Log(w.Context(), name)
		require.NoError(w, err)
		w.append(log)
		n := 0
		for e, err := range log.Read(w.Context(), wpd.Earliest) {
			require.NoError(w, err)
			n++
			require.Equal(w, fmt.Sprint(n), string(e.Data))
		}
		require.Equal(w, w.counts[name], n)
	}
	verified, err := offline.Verify(w.Context(), w.bucket(), offline.VerifyOptions{})
	require.NoError(w, err)
	require.Empty(w, verified.Problems)
	return report
}
