package e2e

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/tools/restore"
)

// fragments returns the keys of the backup's objects that have batches of a log, in order.
func (w *restoreWorld) fragments(name string) (keys []string) {
	id := w.log(name).ID()
	for _, key := range w.copied.Keys(fragment.ChainsPrefix()) {
		data, _ := w.copied.Object(key)
		if slices.ContainsFunc(value(fragment.Decode(data)).Directory.Slices, func(s fragment.Slice) bool { return s.Log == id }) {
			keys = append(keys, key)
		}
	}
	return keys
}

// interrupt ends a restore of "log" once the cluster has all entries before those in one object.
func (w *restoreWorld) interrupt(c restore.Config, object string, tail wpd.LSN) {
	w.Helper()
	hang := w.faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: object, Hang: true, Match: func(op blobtest.Op) bool { return op.Offset > 0 }})
	ctx, kill := context.WithCancel(w.Context())
	ended := make(chan error)
	go func() { ended <- errorOf(w.try(ctx, c)) }()
	w.Await("the first entries", func() bool {
		log, err := w.Client().Log(ctx, c.As)
		return err == nil && value(log.Tail(ctx)) == tail
	})
	kill()
	hang.Release()
	hang.Remove()
	require.ErrorIs(w, <-ended, context.Canceled)
}

func TestRestoreResumesFromItsOwnRun(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		w.create("log", wpd.LogConfig{})
		w.create("other", wpd.LogConfig{})
		w.append("log", 4)
		want := w.contents("log")
		w.backUp(time.Hour)
		third := w.fragments("log")[2]
		for _, as := range []string{"resumed", "abandoned", "promoted"} {
			w.interrupt(restore.Config{Name: "log", As: as}, third, 7)
		}
		writer, err := w.log("resumed").Writer(w.Context())
		if err == nil {
			err = errors.Join(errorOf(writer.Append(w.Context(), nil)), writer.Close())
		}
		require.ErrorContains(w, err, "being imported")

		time.Sleep(time.Second)
		w.append("log", 1)
		w.backUp(0)
		require.ErrorIs(w, w.refusal(restore.Config{Name: "other", As: "resumed"}), wpd.ErrExists)
		require.ErrorContains(w, w.refusal(restore.Config{Name: "log", As: "resumed", At: time.Now(), AtText: "now"}), "an unfinished restore from the run of")
		r := w.restore(restore.Config{Name: "log", As: "resumed"})
		require.True(w, r.Resumed)
		require.Equal(w, want, w.contents("resumed"))
		whole := w.restore(restore.Config{Name: "log", As: "whole", At: r.Run.Time})
		require.Equal(w, whole.Bytes/2, r.Bytes)
		require.ErrorContains(w, w.refusal(restore.Config{Name: "log", As: "resumed"}), "a complete restore from the run of")

		require.NoError(w, w.Client().Service().Imports().Promote(w.Context(), w.log("promoted").ID()))
		require.ErrorContains(w, w.refusal(restore.Config{Name: "log", As: "promoted", At: r.Run.Time}), "promoted at LSN 7")

		require.NoError(w, w.Client().Delete(w.Context(), "log"))
		time.Sleep(time.Second)
		w.backUp(0)
		missing, ok := errors.AsType[*restore.NotInRunError](w.refusal(restore.Config{Name: "log"}))
		require.True(w, ok)
		require.True(w, missing.Other.Time.After(r.Run.Time), "the last run that has it")

		w.backUp(backup.KeepNone)
		require.ErrorIs(w, w.refusal(restore.Config{Name: "log", As: "abandoned"}), backup.ErrRunGone)
	})
}

func TestRestoresAtOnceGiveOneResult(t *testing.T) {
	inRestoreWorld(t, 3, func(w *restoreWorld) {
		w.CreateTopic("t", 6)
		for p := range 6 {
			w.append(fsm.PartitionName("t", p), 2)
		}
		w.backUp(0)
		w.faults.Add(blobtest.Fault{Delay: 25 * time.Millisecond})
		var both sync.WaitGroup
		for range 2 {
			both.Go(func() { assert.NoError(w, w.refusal(restore.Config{Name: "t", As: "u"})) })
		}
		both.Wait()
		w.requireSameTopic("t", "u", 6)
		require.False(w, w.info("u~5").Importing)
	})
}

func TestRestoreTellsOfLostEntries(t *testing.T) {
	inRestoreWorld(t, 1, func(w *restoreWorld) {
		w.create("log", wpd.LogConfig{})
		w.append("log", 4)
		want := w.contents("log")
		w.backUp(0)
		fragments := w.fragments("log")

		intact, _ := w.copied.Object(fragments[1])
		damaged := slices.Clone(intact)
		damaged[fragment.HeadLen+110]++ // in the entries
		w.copied.Put(fragments[1], damaged)
		for _, as := range []string{"repaired", "skipped"} {
			lost, ok := errors.AsType[*wpd.DataLossError](w.refusal(restore.Config{Name: "log", As: as}))
			require.True(w, ok)
			require.Equal(w, []wpd.LSN{4, 7}, []wpd.LSN{lost.From, lost.To})
			require.True(w, w.info(as).Importing)
		}
		r := w.restore(restore.Config{Name: "log", As: "skipped", SkipLost: true})
		require.Equal(w, 1, r.LostTotal)
		require.Equal(w, restore.Range{Log: "skipped", First: 4, End: 7}, r.Lost[0].Range)
		require.Equal(w, slices.Concat(want.entries[:3], want.entries[6:]), w.contents("skipped").entries)
		w.copied.Put(fragments[1], intact)
		w.restore(restore.Config{Name: "log", As: "repaired"})
		require.Equal(w, want, w.contents("repaired"))

		require.True(w, w.copied.Lose(fragments[3]))
		require.True(w, errs.Has[*wpd.DataLossError](w.refusal(restore.Config{Name: "log", As: "short"})))
		r = w.restore(restore.Config{Name: "log", As: "short", SkipLost: true})
		require.Equal(w, restore.Range{Log: "short", First: 10, End: 13}, r.Lost[0].Range)
	})
}
