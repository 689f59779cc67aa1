package tasks

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func TestCloseRefusesNewWorkAndStopEndsTheRest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := New()
		finished := false
		require.True(t, g.Go(func() {
			<-g.Context().Done()
			time.Sleep(time.Second)
			finished = true
		}))

		require.True(t, g.Close())
		require.False(t, g.Close())
		require.False(t, g.Go(func() { t.Error("a closed group has started a goroutine") }))
		require.NoError(t, g.Context().Err())

		g.Stop()
		require.True(t, finished)
	})
}

func TestARefusalExplainsTheClose(t *testing.T) {
	closed := New()
	require.NoError(t, closed.Err())
	closed.Close()
	require.ErrorIs(t, closed.Err(), api.ErrClosed)

	superseded := errors.New("a newer instance serves")
	g := New()
	g.Refuse(superseded)
	require.Equal(t, superseded, g.Err())
	require.True(t, g.Go(func() {}), "background work goes on")
	g.Close()
	require.Equal(t, superseded, g.Err())
	g.Wait()
}

func TestStopInterruptsAPause(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := New()
		began := time.Now()
		require.True(t, g.Pause(100))
		require.Equal(t, Backoff.Max, time.Since(began))

		time.AfterFunc(time.Millisecond, g.Stop)
		require.False(t, g.Pause(100))
		require.Equal(t, Backoff.Max+time.Millisecond, time.Since(began))
	})
}
