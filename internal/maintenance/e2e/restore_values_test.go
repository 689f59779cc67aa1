package e2e

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// pausedRead calls a function in the middle of a value.
type pausedRead func()

func (f pausedRead) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestRestoredLogKeepsValuesWhole(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		ctx := w.Context()
		writer := value(w.create("log", wpd.LogConfig{EntryBytesMax: 263}).Writer(ctx))
		half := make([]byte, 400)
		var between wpd.Ack
		other := pausedRead(func() { between = value(writer.AppendBatch(ctx, make([]wpd.Entry, 2))) })
		lsn := value(writer.AppendValue(ctx, io.MultiReader(bytes.NewReader(half), other, bytes.NewReader(half)), nil))
		require.EqualValues(w, 3, between.From)
		w.backUp(0)

		w.restore(restore.Config{Name: "log", As: "copy"})
		require.NoError(w, w.log("copy").Trim(ctx, between.From+1))
		restored := value(w.log("copy").OpenValue(ctx, lsn))
		defer restored.Close()
		require.Len(w, value(io.ReadAll(restored)), 800)
	})
}

// appendMixed appends a large value with two entries between its chunks. It returns its LSN, and that of the second of those.
func appendMixed(w *world, log *wpd.Log) (lsn, inside wpd.LSN) {
	writer := value(log.Writer(w.Context()))
	half := make([]byte, 400)
	other := pausedRead(func() { inside = value(writer.AppendBatch(w.Context(), make([]wpd.Entry, 2))).From + 1 })
	lsn = value(writer.AppendValue(w.Context(), io.MultiReader(bytes.NewReader(half), other, bytes.NewReader(half)), nil))
	require.NoError(w, writer.Close())
	return lsn, inside
}

func TestRecoveredLogKeepsValuesWhole(t *testing.T) {
	trimmers := map[string]func(w *world, log *wpd.Log, before wpd.LSN){
		"trim": func(w *world, log *wpd.Log, before wpd.LSN) { require.NoError(w, log.Trim(w.Context(), before)) },
		"retention": func(w *world, log *wpd.Log, before wpd.LSN) {
			value(log.Hold(w.Context(), "hold", before))
			require.NoError(w, log.Configure(w.Context(), func(c *wpd.LogConfig) { c.RetentionAge = time.Microsecond }))
			time.Sleep(time.Millisecond)
			w.gc()
		},
	}
	for name, trim := range trimmers {
		for _, lost := range [][]string{nil, {checkpoint.Prefix, checkpoint.PartsPrefix, checkpoint.InterimPrefix}} {
			inWorld(t, 1, nil, func(w *world) {
				log := w.create("log", wpd.LogConfig{EntryBytesMax: 263})
				dropped, _ := appendMixed(w, log)
				if lost == nil { // a recovery refuses a bucket that was collected and has no checkpoint
					w.gc()
				}
				lsn, inside := appendMixed(w, log)
				w.loseAll()
				for _, prefix := range lost {
					for _, key := range w.keys(prefix) {
						require.NoError(w, w.Store.Delete(w.Context(), key))
					}
				}
				if lost == nil {
					saved, _, err := checkpoint.Newest(w.Context(), w.bucket())
					require.NoError(w, err)
					l, _ := saved.Log(log.ID())
					require.Len(w, l.ValueSpans, 1, "the checkpoint lacks the second value")
				}
				_, _, err := w.recover(node.RecoverConfig{})
				require.NoError(w, err)
				w.Start(0)

				log = value(w.Node(0).Client().Log(w.Context(), "log"))
				trim(w, log, inside)
				require.Equal(w, dropped+1, value(log.Info(w.Context())).First, "%s without %v", name, lost)
				kept := value(log.OpenValue(w.Context(), lsn))
				defer kept.Close()
				require.Len(w, value(io.ReadAll(kept)), 800)
			})
		}
	}
}

// The checkpoint shows no sign of a large value in the log.
func TestRecoveredLogKeepsItsFirstValueWhole(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		ctx := w.Context()
		log := w.create("log", wpd.LogConfig{EntryBytesMax: 263})
		plain := value(value(log.Writer(ctx)).AppendBatch(ctx, make([]wpd.Entry, 5)))
		idle := w.create("idle", wpd.LogConfig{})
		value(value(idle.Writer(ctx)).Append(ctx, nil))
		w.gc()
		lsn, inside := appendMixed(w, log)
		w.loseAll()
		saved := func(log *wpd.Log) *fsm.Log {
			state, _, err := checkpoint.Newest(ctx, w.bucket())
			require.NoError(w, err)
			l, _ := state.Log(log.ID())
			return l
		}
		require.Empty(w, saved(log).ValueSpans)
		_, _, err := w.recover(node.RecoverConfig{})
		require.NoError(w, err)
		require.Equal(w, plain.To, saved(log).UnknownValuesFrom(), "only the later entries are searched")
		require.Empty(w, saved(idle).ValueSpans)
		w.Start(0)

		log = value(w.Node(0).Client().Log(ctx, "log"))
		require.NoError(w, log.Trim(ctx, inside))
		require.Equal(w, plain.To, value(log.Info(ctx)).First)
		kept := value(log.OpenValue(ctx, lsn))
		defer kept.Close()
		require.Len(w, value(io.ReadAll(kept)), 800)
	})
}

// The checkpoint is older than the log's entry and than its erasure, so nothing can search that entry for values.
func TestErasedLogDoesNotFailCollectionAfterARecovery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		w := &world{T: t, Cluster: testcluster.New(t, 1, testcluster.WithEncryption()), counts: make(map[string]int)}
		log := w.create("erased", wpd.LogConfig{Encrypt: true})
		w.gc()
		w.append(log)
		require.NoError(w, w.Client().Erase(ctx, "erased"))
		w.loseAll()
		_, _, err := w.recover(node.RecoverConfig{})
		require.NoError(w, err)
		w.Start(0)

		w.gc()
		require.ErrorContains(w, value(w.Node(0).Client().Log(ctx, "erased")).Trim(ctx, 2), "for the large values")
	})
}
