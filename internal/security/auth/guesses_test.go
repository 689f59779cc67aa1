package auth

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestEachWrongPasswordCountsOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := &PasswordLogin{a: new(Authorizer), peer: "10.0.0.1:1", user: "alice", Verifier: "first"}
		requireCount := func(password string, want bool) {
			t.Helper()
			repeated, err := l.a.guesses.count(l.guessKey(password), l)
			require.NoError(t, err)
			require.Equal(t, want, repeated)
		}
		for i := range userAtAddress.burst - 1 {
			requireCount(fmt.Sprint(i), false)
			requireCount(fmt.Sprint(i), true)
		}
		requireCount("last", false)
		for _, password := range []string{"last", "throttled"} {
			_, err := l.a.guesses.count(l.guessKey(password), l)
			require.ErrorAs(t, err, new(*ThrottledError), password)
		}

		time.Sleep(userAtAddress.interval)
		requireCount("throttled", false)
		l.Verifier = "second"
		require.False(t, l.a.guesses.has(l.guessKey("last")), "it may be the new password")
	})
}
