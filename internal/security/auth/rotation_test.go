package auth

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestTheHigherLimitIsBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const peer = "10.0.0.1:1"
		var f failures
		require.NoError(t, f.record(peer, "alice", true))
		who := &identity{rotated: time.Now()}
		require.True(t, f.inRotation(who, peer, "alice"))
		require.False(t, f.inRotation(who, "10.0.0.2:1", "alice"), "she has never logged in from there")
		require.False(t, f.inRotation(&identity{}, peer, "alice"), "her first password")

		limit := rotationLimit{&f}
		for range userInRotation.burst {
			require.NoError(t, limit.record(peer, "alice", false))
		}
		require.Error(t, limit.check(peer, "alice"))
		require.Error(t, limit.record(peer, "alice", true))
		require.NoError(t, f.check(peer, "bob"))
		time.Sleep(rotationLasts)
		require.False(t, f.inRotation(who, peer, "alice"))
	})
}
