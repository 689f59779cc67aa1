package shardlog

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// startAdding returns when the call has its place, and all that can happen has. Its result is the text with the addition.
func startAdding(ctx context.Context, sh *Shard, more string) (wait func() (string, error)) {
	defer synctest.Wait()
	return Start(ctx, sh, more != "", func(_ context.Context, t *text) (string, error) {
		t.added += more
		return t.stored + t.added, nil
	})
}

func requireResult(t *testing.T, want string, wait func() (string, error)) {
	t.Helper()
	got, err := wait()
	require.NoError(t, err)
	require.Equal(t, want, got)
}

func TestWaitingCallsShareOneEntry(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		sh := w.node()
		release := w.holdAppend()
		first := startAdding(t.Context(), sh, "a")
		second := startAdding(t.Context(), sh, "b")
		gone, cancel := context.WithCancel(t.Context())
		startAdding(gone, sh, "cancelled")
		cancel()
		refused := Start(t.Context(), sh, true, func(context.Context, *text) (string, error) { return "", errRefused })
		third := startAdding(t.Context(), sh, "c")
		time.Sleep(time.Second)
		require.Equal(t, time.Second, sh.RoundAge())

		release()
		requireResult(t, "a", first)
		requireResult(t, "ab", second)
		requireResult(t, "abc", third)
		_, err := refused()
		require.Equal(t, errRefused, err)
		require.Len(t, w.batches, 2)
		require.Zero(t, sh.RoundAge())
		w.requireText("abc", sh)
	})
}

func TestOutdatedNodeCatchesUpBeforeItAnswers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a, b := w.node(), w.node()
		requireResult(t, "1", startAdding(t.Context(), a, "1"))
		requireResult(t, "12", startAdding(t.Context(), b, "2"))
		requireResult(t, "12", startAdding(t.Context(), a, ""))
		requireResult(t, "123", startAdding(t.Context(), a, "3"))
		requireResult(t, "1234", startAdding(t.Context(), b, "4"))
		require.Len(t, w.batches, 4, "a read stores nothing")
		w.requireText("1234", a, b)
	})
}

func TestRefusedWriteIsTakenBack(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		sh := w.node()
		require.NoError(t, w.add(sh, "a"))
		w.refused = w.tail()
		err := w.add(sh, "b")
		require.ErrorIs(t, err, api.ErrUnavailable)
		require.NotErrorIs(t, err, api.ErrUncertain)
		w.refused = 0
		require.NoError(t, w.add(sh, "c"))
		w.requireText("ac", sh)
	})
}

func TestUncertainWriteCountsOnceIfItWasStored(t *testing.T) {
	for name, c := range map[string]struct {
		onAppend func(store func() error, answer func(error))
		want     string
	}{
		"stored without an answer": {func(store func() error, _ func(error)) { require.NoError(t, store()) }, "abc"},
		"stored without its place": {func(store func() error, answer func(error)) { answer(errors.Join(store(), api.ErrStored)) }, "abc"},
		"never stored":             {func(func() error, func(error)) {}, "ac"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				sh := w.node()
				release := w.holdAppend()
				first := startAdding(t.Context(), sh, "a")
				write := startAdding(t.Context(), sh, "b")
				read := startAdding(t.Context(), sh, "")
				w.onAppend = c.onAppend
				release()
				requireResult(t, "a", first)
				_, err := write()
				require.ErrorIs(t, err, api.ErrUncertain)
				_, err = read()
				require.ErrorIs(t, err, api.ErrUnavailable, "it has seen what may not be stored")
				require.NotErrorIs(t, err, api.ErrUncertain)

				w.onAppend = nil
				require.NoError(t, w.add(sh, "c"))
				w.requireText(c.want, sh)
			})
		})
	}
}

func TestCallerThatGivesUpLearnsWhetherItMayHaveWritten(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		sh := w.node()
		release := w.holdAppend()
		ctx, cancel := context.WithCancel(t.Context())
		write := startAdding(ctx, sh, "a")
		read := startAdding(ctx, sh, "")
		cancel()
		_, err := write()
		require.ErrorIs(t, err, api.ErrUncertain)
		_, err = read()
		require.ErrorIs(t, err, api.ErrUnavailable)
		release()
		w.requireText("a", sh)

		sh.set.Close()
		require.ErrorIs(t, w.add(sh, "b"), api.ErrClosed)
	})
}

func TestSnapshotIsDueByCountAndSize(t *testing.T) {
	for name, c := range map[string]struct{ firstBytes, deltas int }{
		"small table": {1, deltasMin},
		"larger one":  {4*9*100 - 8, 100}, // an entry has 8 bytes and its text
		"huge one":    {1 << 20, deltasMax},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				sh := w.node()
				require.NoError(t, w.add(sh, strings.Repeat("a", c.firstBytes)))
				for range c.deltas {
					require.NoError(t, w.add(sh, "b"))
				}
				before := w.load(sh)
				require.EqualValues(t, 1, before.Base())
				require.NoError(t, w.add(sh, "c"))
				after := w.load(sh)
				require.Equal(t, w.tail()-1, after.Base())
				require.Greater(t, after.drops, before.drops, "a snapshot leaves out deleted logs")
			})
		})
	}
}

func TestNodesLoadFromTheNewestSnapshot(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.move("a")
		writer, outdated := w.node(), w.node()
		require.NoError(t, w.add(outdated, "a"))
		for range deltasMin + 3 {
			require.NoError(t, w.add(writer, "b"))
		}
		want := "a" + strings.Repeat("b", deltasMin+3)
		loaded := w.load(w.node())
		base := loaded.Base()
		require.EqualValues(t, deltasMin+2, base)
		require.Equal(t, base, w.readFrom)

		for range 2 {
			require.NoError(t, writer.Trim(t.Context(), base))
		}
		require.Equal(t, base, w.first)
		require.Equal(t, 1, w.trims, "the second had nothing to drop")
		w.requireText(want, writer, outdated)
	})
}

func TestLossLeavesTheRestAndEndsWithASnapshot(t *testing.T) {
	for lost, rest := range map[fragment.LSN]string{1: "bc", 2: "ac", 3: "ab"} {
		inWorld(t, func(t *testing.T, w *world) {
			w.move("a")
			writer := w.node()
			for _, more := range []string{"a", "b", "c"} {
				require.NoError(t, w.add(writer, more))
			}
			w.lost = lost
			require.ErrorIs(t, w.add(w.node(), "early"), ErrAwaitsLoss)
			w.lose(lost)
			sh := w.node()
			salvaged := w.load(sh)
			require.Equal(t, rest, salvaged.stored)
			require.EqualValues(t, 1, salvaged.lost)

			require.NoError(t, w.add(sh, "d"))
			next := w.load(w.node())
			require.Equal(t, rest+"d", next.stored)
			require.Zero(t, next.lost, "a later node does not read the loss")
		})
	}
}

func TestFirstEntryAfterARecoverySetsBack(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.move("a")
		require.NoError(t, w.add(w.node(), "a"))
		last := w.detach()
		w.apply(fsm.NewNextIncarnation(1, w.epoch, shardID, last, []string{"a"}, "a"))
		w.move("a")

		sh := w.node()
		w.refused = w.tail()
		_, err := startAdding(t.Context(), sh, "")()
		require.ErrorIs(t, err, api.ErrUnavailable, "even a read waits until that is durable")
		w.refused = 0
		require.NoError(t, w.add(sh, "b"))
		require.NoError(t, w.add(sh, "c"))
		w.requireText("a(set back)bc", sh)
	})
}
