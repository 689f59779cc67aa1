package server

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/wal/api"
)

func TestFenceEndsAnIdleStream(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		older := w.run(w.open())
		newer := w.run(w.open())
		time.Sleep(streamWatchEvery)
		require.Equal(t, &api.FencedError{What: "producer epoch", Have: 1, Want: 2}, older.end())
		require.True(t, newer.running())
		require.EqualValues(t, 1, w.checks.Load(), "one call checks all streams")

		w.change(func(s *state) { s.generation++ })
		time.Sleep(streamWatchEvery)
		require.Equal(t, &api.FencedError{What: "generation", Have: 2, Want: 3}, newer.end())
		time.Sleep(time.Minute)
		require.EqualValues(t, 2, w.checks.Load(), "a node without streams checks nothing")
	})
}

func TestFencedStreamAnswersWhatIsInFlight(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		c := w.run(w.open())
		c.send(1)
		sent := w.take(1)
		w.open()
		time.Sleep(streamWatchEvery)
		require.True(t, c.running())
		sent[0].store()
		c.read(1)
		require.ErrorAs(t, c.end(), new(*api.FencedError))
	})
}

func TestCutOffNodeKeepsOnlyStreamsThatAdvance(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		idle := w.run(w.open())
		busy := w.run(w.resume(idle.stream.Opened.Resume))
		time.Sleep(time.Minute)
		w.fail(callCheckFences, api.ErrNotFound)
		time.Sleep(cutOffMax - time.Second)
		require.True(t, idle.running(), "a stream outlasts an election")

		busy.send(1)
		w.take(1)[0].store()
		busy.read(1)
		time.Sleep(2 * time.Second)
		require.ErrorIs(t, idle.end(), api.ErrUnavailable)
		require.NotErrorIs(t, idle.end(), api.ErrNotFound, "the client would not resume")
		require.True(t, busy.running())
	})
}

func TestClosedNodeEndsItsStreams(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		c := w.run(w.open())
		w.fail(callCheckFences, api.ErrClosed)
		time.Sleep(streamWatchEvery)
		require.Equal(t, api.ErrClosed, c.end())
	})
}
