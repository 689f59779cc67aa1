package topicfork_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

func TestForkHasAllRecords(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.record(0, 0, 2)
		answer := w.fork(&logv1.ForkTopicRequest{}, 2, 0, 1)
		require.False(w, answer.Existed)
		require.Empty(w, answer.Warnings)
		require.Equal(w, 1, w.checkpoints)
		require.Zero(w, w.pauses, "a topic without transactions holds up no commit")
	})
}

func TestForkWaitsForTheMarkersOfACommit(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.begin(1, 0, 1)
		w.mark(1, true, 0)
		w.beforePause = func() { w.mark(1, true, 1) }
		w.fork(&logv1.ForkTopicRequest{}, 2, 2)
	})
}

func TestCommitThatPassesThePauseRefusesTheFork(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.begin(1, 0, 1)
		w.mark(1, true, 0, 1)
		w.beforeResume = func() { w.commits++ }
		require.ErrorIs(w, w.refused(&logv1.ForkTopicRequest{}), api.ErrUnavailable)
	})
}

func TestNameThatIsTaken(t *testing.T) {
	t.Run("by a fork of the source", func(t *testing.T) {
		inWorld(t, 2, func(w *world) {
			w.record(0)
			w.fork(&logv1.ForkTopicRequest{}, 1, 0)
			w.record(0, 1)
			_, err := w.try(&logv1.ForkTopicRequest{})
			require.ErrorIs(w, err, api.ErrExists)
			require.True(w, w.fork(&logv1.ForkTopicRequest{IfNotExists: true}, 1, 0).Existed)
		})
	})
	t.Run("by another topic", func(t *testing.T) {
		inWorld(t, 2, func(w *world) {
			w.do(newTopic("fork", 2))
			_, err := w.try(&logv1.ForkTopicRequest{IfNotExists: true})
			require.ErrorIs(w, err, api.ErrExists)
			require.ErrorContains(w, err, `is not a fork of "source"`)
		})
	})
}

// A client takes api.ErrUnavailable for "nothing was done".
func TestFailureAfterTheCreationIsUncertain(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.record(0)
		checkpoint := w.service.Checkpoint
		w.service.Checkpoint = func(context.Context) error { return api.ErrUnavailable }
		_, err := w.try(&logv1.ForkTopicRequest{})
		require.ErrorIs(w, err, api.ErrUncertain)
		require.NotErrorIs(w, err, api.ErrUnavailable)

		w.service.Checkpoint = checkpoint
		w.fork(&logv1.ForkTopicRequest{IfNotExists: true}, 1, 0)
		require.Equal(w, 1, w.checkpoints, "the repeated call finishes the fork")
	})
}

func TestForkIsFinishedAfterTheCallerLeaves(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		ctx, cancel := context.WithCancel(w.Context())
		defer cancel()
		w.beforeFork = cancel
		w.service.Checkpoint = func(ctx context.Context) error { return ctx.Err() }
		_, _, err := w.service.Fork(ctx, w.source, "fork", &logv1.ForkTopicRequest{})
		require.NoError(w, err)
	})
}

func TestForkIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(w *world)
		is      error
		text    string
	}{
		"a partition fails": {func(w *world) { w.partitions[1].err = api.ErrKey }, api.ErrKey, `partition 1 of topic "source"`},
		"it was deleted":    {func(w *world) { w.do(fsm.NewDeleteTopic(w.source.Partitions[0].Log)) }, api.ErrDeleted, `topic "source"`},
		"it was configured": {func(w *world) { w.source.Version++ }, api.ErrInvalid, "config version"},
		"it was trimmed":    {func(w *world) { w.partitions[1].err = &api.TrimmedError{} }, api.ErrUnavailable, "trimmed during the fork"},
		"it was cleaned": {func(w *world) {
			w.beforeFork = func() {
				w.record(1)
				w.clean(1)
			}
		}, api.ErrUnavailable, "cleaned during the fork"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 2, func(w *world) {
				c.prepare(w)
				err := w.refused(&logv1.ForkTopicRequest{})
				require.ErrorIs(w, err, c.is)
				require.ErrorContains(w, err, c.text)
			})
		})
	}
}

func TestForkWarnsThatItsRetentionIsNotPaused(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.do(fsm.NewSetHold(w.source.Partitions[1].Log, api.RecoveryHold, 0))
		requireWarning(w, w.fork(&logv1.ForkTopicRequest{}, 0, 0), "retention is paused for source")
	})
}

func requireWarning(w *world, answer *logv1.ForkTopicResponse, text string) {
	w.Helper()
	require.Len(w, answer.Warnings, 1)
	require.Contains(w, answer.Warnings[0], text)
}
