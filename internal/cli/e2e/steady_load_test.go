package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
)

// A caller that waits for an acknowledgement learns of the first append that fails, and only of that one.
func TestSteadyFails(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		ctx, c := t.Context(), w.Client()
		log, err := c.Create(ctx, "log", wpd.LogConfig{})
		require.NoError(t, err)
		const rate = 500
		load, err := devcluster.StartSteady(ctx, log, rate)
		require.NoError(t, err)
		never := time.Now().Add(time.Hour)
		waited := make(chan error, 1)
		go func() {
			_, err := load.After(ctx, never)
			waited <- err
		}()
		require.NoError(t, load.Flows(ctx))
		require.NoError(t, c.Delete(ctx, "log"))
		first := <-waited
		require.ErrorIs(t, first, wpd.ErrDeleted)

		time.Sleep(10 * time.Second / rate) // ten more appends fail
		_, err = load.After(ctx, never)
		require.Equal(t, first, err)
		require.ErrorIs(t, load.Stop(), wpd.ErrDeleted)
	})
}
