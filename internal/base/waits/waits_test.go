package waits

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestOldest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var tracker Tracker
		require.Zero(t, tracker.Oldest())
		var all []Operation
		for range 3 {
			all = append(all, tracker.Begin())
			time.Sleep(time.Second)
		}
		require.Equal(t, 2*time.Second, all[1].End())
		require.Equal(t, 3*time.Second, tracker.Oldest())
		require.Equal(t, 3*time.Second, all[0].End())
		require.Equal(t, time.Second, tracker.Oldest())
		all[2].End()
		require.Zero(t, tracker.Oldest())
	})
}
