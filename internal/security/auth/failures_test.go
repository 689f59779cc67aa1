package auth

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestFailedLoginsLimitOnlyTheirClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var f failures
		for port := range userAtAddress.burst {
			require.NoError(t, f.record(fmt.Sprintf("[2001:db8::%d]:%[1]d", port), "alice", false))
		}
		const peer = "[2001:db8::ff]:1"
		require.Equal(t, &ThrottledError{RetryAfter: time.Second}, f.check(peer, "alice"))
		require.Error(t, f.record(peer, "alice", true), "an attempt that began earlier learns nothing")
		require.NoError(t, f.record("[2001:db8:1::1]:1", "alice", true), "another client")
		require.NoError(t, f.record(peer, "bob", true), "another user")
		time.Sleep(time.Second)
		require.NoError(t, f.record(peer, "alice", false))
		require.Error(t, f.check(peer, "alice"))

		answered := 0
		for i := range 1000 {
			if f.record(peer, fmt.Sprint("user", i), false) == nil {
				answered++
			}
		}
		require.InDelta(t, wholeAddress.burst, answered, 1)
		require.ErrorContains(t, f.check(peer, "carol"), "failed logins from this address")
		require.ErrorContains(t, f.check(peer, "alice"), "failed logins of this user")
		require.NoError(t, f.check(peer, "bob"), "he has logged in from there")
	})
}

func TestFailedLoginsTakeBoundedMemory(t *testing.T) {
	var f failures
	for i := range 3 * recentMax {
		require.NoError(t, f.record(fmt.Sprintf("10.0.%d.%d:1", i>>8, i&255), "alice", false))
	}
	for _, r := range []recent{f.users, f.addresses} {
		require.Equal(t, 2*recentMax, len(r.young)+len(r.old))
	}
}
