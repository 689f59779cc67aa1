package topicio_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/api"
)

// follower is a reader that merges, and then follows in the background.
type follower struct {
	w      *world
	out    *output
	cancel func()
	result chan error
}

func (w *world) follow(q topicio.Query) *follower {
	w.Helper()
	q.Follow = true
	r, out := w.merge(q)
	ctx, cancel := context.WithCancel(w.Context())
	f := &follower{w: w, out: out, cancel: cancel, result: make(chan error, 1)}
	go func() { f.result <- r.Follow(ctx, func() error { return nil }) }()
	return f
}

func (f *follower) requireOutput(want string) {
	f.w.Helper()
	synctest.Wait()
	require.Equal(f.w, want, f.out.String())
}

// ended returns the result of Follow, which must have returned.
func (f *follower) ended() error {
	f.w.Helper()
	synctest.Wait()
	require.Len(f.w, f.result, 1, "it still follows")
	return <-f.result
}

func (f *follower) stop() {
	f.w.Helper()
	f.cancel()
	require.ErrorIs(f.w, f.ended(), context.Canceled)
}

func TestFollowGoesOnWhereMergeEnded(t *testing.T) {
	withEachBuffer(t, 2, func(w *world, q topicio.Query) {
		w.append(0, "a b")
		f := w.follow(q)
		w.append(1, "c d e")
		w.append(0, "f")
		f.requireOutput("a b c d e f")
		f.stop()
	})
}

func TestFollowEndsAtABound(t *testing.T) {
	for want, bound := range map[string]func(*topicio.Query){
		"a b c":   func(q *topicio.Query) { q.Limit = 3 },
		"a b d e": func(q *topicio.Query) { q.To = 3 },
		"a b c d": func(q *topicio.Query) { q.Until = time.Now().Add(4 * time.Millisecond) },
	} {
		withEachBuffer(t, 2, func(w *world, q topicio.Query) {
			w.append(0, "a")
			bound(&q)
			f := w.follow(q)
			w.append(0, "b c")
			w.append(1, "d e f")
			w.append(0, "g")
			require.NoError(w, f.ended())
			f.requireOutput(want)
		})
	}
}

func TestFollowFromATimeThatHasNotCome(t *testing.T) {
	withEachBuffer(t, 1, func(w *world, q topicio.Query) {
		q.Since = time.Now().Add(time.Second)
		f := w.follow(q)
		w.append(0, "early early")
		time.Sleep(time.Second)
		w.append(0, "a b")
		f.requireOutput("a b")
		f.stop()
	})
}

func TestFollowReadsAddedPartitionsFromTheirStart(t *testing.T) {
	withEachBuffer(t, 1, func(w *world, q topicio.Query) {
		q.From = wpd.Tail
		all := w.follow(q)
		q.Partitions = []int{0}
		chosen := w.follow(q)
		w.append(0, "a")
		w.grow(2)
		w.append(1, "b c")
		time.Sleep(topicio.RefreshEvery)
		all.requireOutput("a b c")
		chosen.requireOutput("a")
		all.stop()
		chosen.stop()
	})
}

func TestFollowOutlastsAnOutage(t *testing.T) {
	withEachBuffer(t, 1, func(w *world, q topicio.Query) {
		f := w.follow(q)
		w.change(0, func(l *fakeLog) { l.err = api.ErrUnavailable })
		time.Sleep(3 * time.Minute)
		w.change(0, func(l *fakeLog) { l.err = nil })
		w.append(0, "a")
		time.Sleep(time.Second)
		f.requireOutput("a")
		f.stop()
	})
}

func TestFollowEndsWhenAllPartitionsAreClosed(t *testing.T) {
	withEachBuffer(t, 2, func(w *world, q topicio.Query) {
		f := w.follow(q)
		w.change(0, func(l *fakeLog) { l.closed = true })
		w.append(1, "a")
		w.change(1, func(l *fakeLog) { l.closed = true })
		require.ErrorIs(w, f.ended(), wpd.ErrLogClosed)
		f.requireOutput("a")
	})
}

func TestFollowFails(t *testing.T) {
	withEachBuffer(t, 2, func(w *world, q topicio.Query) {
		r, _ := w.merge(q)
		require.ErrorIs(w, r.Follow(w.Context(), func() error { return errInjected }), errInjected)

		f := w.follow(q)
		w.change(1, func(l *fakeLog) { l.err = api.ErrDeleted })
		require.EqualError(w, f.ended(), "the topic was deleted")
	})
}
