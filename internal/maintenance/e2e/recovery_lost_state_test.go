package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/offline"
)

// compact runs a cycle, and returns the world with the named log as its idle one.
func (w *restoreWorld) compact(name string) *damaged {
	d := &damaged{world: &world{T: w.T, Cluster: w.Cluster.Cluster}, mem: w.Store.(*blobtest.Mem)}
	d.gc()
	state, _, err := checkpoint.Newest(w.Context(), d.bucket())
	require.NoError(w, err)
	l, _ := state.LogByName(name)
	last, _ := l.Last()
	d.idle = l.ID
	d.last, _ = state.Chain(last.Epoch)
	return d
}

func (d *damaged) killAndLose(keys []string) {
	d.Kill(d.Up()...)
	for _, key := range keys {
		require.True(d, d.mem.Lose(key), key)
	}
}

func TestLostStateAbortsItsTransactionsAndNamesThem(t *testing.T) {
	old := indexstore.Limits
	indexstore.Limits = indexstore.Sizes{Block: 60, RowPart: 1000, StatePart: 100}
	defer func() { indexstore.Limits = old }()
	for _, committed := range []bool{false, true} {
		var bucket *blobtest.Faults
		inRestoreWorld(t, 1, func(w *restoreWorld) {
			w.create("t", wpd.LogConfig{Dedicated: true})
			p := w.producer("p")
			for _, value := range []string{"committed", "aborted", "committed too"} {
				w.transact(p, p.Produce(value, 0))
				w.transact(p, p.End(value != "aborted"))
			}
			w.append("t", 1)
			want := w.contents("t").entries
			require.Len(w, want, 5)
			w.transact(p, p.Produce("without a marker", 0))
			d := w.compact("t")
			if committed {
				stuck := bucket.Add(blobtest.Fault{Kind: blobtest.Create, Before: blobtest.ErrFault, Match: func(op blobtest.Op) bool {
					return strings.HasPrefix(op.Key, fragment.ChainPrefix(d.last.Epoch))
				}})
				w.transact(p, p.End(true))
				require.NoError(w, stuck.Wait(w.Context(), 1))
			}
			d.killAndLose(d.idleStates())

			report := d.recoverAsAdvised()
			require.Contains(w, report.StatesLost, "t")
			require.Empty(w, report.Lost)
			if committed {
				require.Equal(w, []string{`log t, the transaction from LSN 10 to 10: it may be the last commit of ["p"]`}, report.CommitsInDoubt)
			} else {
				require.Empty(w, report.CommitsInDoubt)
				require.Len(w, report.Aborted, 1)
				require.Equal(w, []string{"t"}, report.Aborted[0].Logs)
			}
			require.Equal(w, want, w.contents("t").entries)

			p = w.producer("p")
			w.transact(p, p.Produce("afterwards", 0))
			w.transact(p, p.End(true))
			after := w.contents("t").entries
			require.Equal(w, want, after[:len(after)-1])
			require.Contains(w, after[len(want)], "afterwards")

			d.gc()
			d.requireOnlyLosses(report)
			require.Equal(w, len(after), d.countOffline("t"))
			w.backUp(0)
			w.restore(restore.Config{Name: "t", As: "u"})
			require.Equal(w, after, w.contents("u").entries)
		}, testcluster.WithStoreWrapper(func(raw blobstore.Raw) blobstore.Raw {
			bucket = blobtest.NewFaults(raw)
			return bucket
		}))
	}
}

func (d *damaged) countOffline(name string) (n int) {
	b := value(offline.Open(d.Context(), d.bucket(), offline.Options{}))
	for _, err := range b.Read(d.Context(), value(b.Find(name)), offline.ReadOptions{}) {
		require.NoError(d, err)
		n++
	}
	return n
}

func TestCompactedLogKeepsItsKeysPastSkippedLSNs(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		log := w.create("kv", wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true}})
		w.append("kv", 2)
		d := w.compact("kv")
		d.killAndLose(d.lastIndexes())
		require.NotEmpty(w, d.recoverAsAdvised().Lost)
		writer := value(w.log(log.Name()).Writer(w.Context()))
		last := value(writer.AppendBatch(w.Context(), []wpd.Entry{wpd.Keyed([]byte("0"), []byte("new"))}))
		require.NoError(w, writer.Close())
		stuck := errorOf(w.Node(0).Client().RunGC(w.Context()))
		require.ErrorContains(w, stuck, "wpd verify")
		code, _ := exit.Classify(exit.AdviseCycle(stuck))
		require.Equal(w, exit.DataLoss, code)

		value(node.AcceptLoss(w.Context(), w.Node(0).Node(), &adminv1.AcceptLossRequest{ChainEpoch: uint64(d.last.Epoch)}))
		d.gc()
		w.backUp(0)

		var lsns []string
		for _, e := range w.contents("kv").entries {
			lsns = append(lsns, strings.Fields(e)[0])
		}
		require.Equal(w, []string{"5", "6", fmt.Sprint(last.From)}, lsns)
	})
}

func TestLogSkipsNoLSNsIfTheNextFragmentHasItsEnd(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		var writers []*wpd.Writer
		for _, name := range []string{"first", "last", "later"} {
			writer := value(w.create(name, wpd.LogConfig{}).Writer(w.Context()))
			value(writer.Append(w.Context(), []byte("1")))
			writers = append(writers, writer)
		}
		value(writers[1].Append(w.Context(), []byte("2")))
		d := w.compact("last")
		value(writers[2].Append(w.Context(), []byte("2")))
		for _, writer := range writers {
			require.NoError(w, writer.Close())
		}
		d.killAndLose(d.lastIndexes())

		lost := d.recoverAsAdvised().Lost
		require.Len(w, lost, 1)
		require.Equal(w, "first", lost[0].Name)
		require.Len(w, w.contents("last").entries, 2)
	})
}

func TestErasedLogThatComesBackStopsNoCycle(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		w.create("erased", wpd.LogConfig{Encrypt: true})
		w.append("erased", 1)
		require.NoError(w, w.Client().Erase(w.Context(), "erased"))
		d := &damaged{world: &world{T: w.T, Cluster: w.Cluster.Cluster}, mem: w.Store.(*blobtest.Mem)}
		d.loseAll()
		for _, prefix := range []string{checkpoint.Prefix, checkpoint.PartsPrefix, checkpoint.InterimPrefix} {
			d.killAndLose(d.mem.Keys(prefix))
		}
		_, report, err := d.recover(node.RecoverConfig{})
		require.NoError(w, err)
		require.Len(w, report.Keys, 1, "the log is back")
		w.Start(0)
		w.AwaitReady()
		d.gc()
	}, testcluster.WithEncryption())
}
