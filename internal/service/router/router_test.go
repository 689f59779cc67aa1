package router

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func TestCallsFailWhileStartIsFarOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := New(Config{Draining: t.Context()})
		ended := make(chan error, 3)
		call := func() {
			go func() {
				_, err := s.AwaitLocal(t.Context())
				ended <- err
			}()
			synctest.Wait()
		}

		call()
		require.Empty(t, ended, "an ordinary start is worth waiting for")
		s.SetWaiting("n3 is behind")
		call()
		require.Len(t, ended, 2, "the call that was waiting ends too")
		for range 2 {
			err := <-ended
			require.ErrorIs(t, err, api.ErrUnavailable)
			require.ErrorContains(t, err, "n3 is behind")
		}

		s.SetWaiting("")
		call()
		require.Empty(t, ended)
	})
}
