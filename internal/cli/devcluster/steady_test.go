package devcluster

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
)

// TestSteadyFails: who waits for an append to be acknowledged hears of the first
// that fails, and only of it.
func TestSteadyFails(t *testing.T) {
	w := clitest.BenchServer(t, true)
	c, err := wpd.Dial(t.Context(), w.Flags[1])
	require.NoError(t, err)
	log, err := c.Create(t.Context(), "log", wpd.LogConfig{})
	require.NoError(t, err)
	load, err := StartSteady(t.Context(), log, 500)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	waited := make(chan error, 1)
	go func() {
		_, err := load.After(ctx, time.Now().Add(time.Hour)) // never
		waited <- err
	}()
	require.NoError(t, load.Flows(ctx))
	require.NoError(t, c.Delete(t.Context(), "log"))
	err = <-waited
	require.ErrorIs(t, err, wpd.ErrDeleted)
	require.NoError(t, ctx.Err(), "it was told, and did not give up")
	for range 3 { // more of them fail
		load.mu.Lock()
		moved := load.moved
		load.mu.Unlock()
		select {
		case <-moved:
		case <-ctx.Done():
			t.Fatal("nobody is told of the next one")
		}
	}
	load.mu.Lock()
	require.Equal(t, err, load.err)
	load.mu.Unlock()
	require.ErrorIs(t, load.Stop(), wpd.ErrDeleted)
	require.NoError(t, c.Close())
}
