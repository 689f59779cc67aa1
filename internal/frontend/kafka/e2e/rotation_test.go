package e2e

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
)

func TestClientsWithTheOldPasswordKeepNoneOut(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, _ *kafkatest.Conn) {
		createUser(t, c, 0)
		logIn := func(password string) error { return c.Conn(0).Login("PLAIN", "\x00"+testUser+"\x00"+password) }
		require.NoError(t, logIn(testPassword))
		_, err := c.Client().SetToken(t.Context(), "billing", wpd.TokenChange{Password: "new"})
		require.NoError(t, err)

		var stale sync.WaitGroup
		defer stale.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		old := mechanismsOf(testUser, testPassword)
		for i := range 12 {
			stale.Go(func() {
				for ctx.Err() == nil {
					if _, err := logInWith(t, c.Conn(0), old[i%len(old)]); err == nil {
						t.Error("the old password was accepted")
					}
					time.Sleep(50 * time.Millisecond)
				}
			})
		}
		for range 4 {
			time.Sleep(700 * time.Millisecond)
			require.NoError(t, logIn("new"))
		}
	}, testcluster.WithSecurity())
}

func TestARepeatedWrongPasswordKeepsNoneOut(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, _ *kafkatest.Conn) {
		createUser(t, c, 0)
		logIn := func(password string) error { return c.Conn(0).Login("PLAIN", "\x00"+testUser+"\x00"+password) }
		var mistaken sync.WaitGroup
		defer mistaken.Wait()
		for range 20 {
			mistaken.Go(func() {
				for range 2 {
					assert.ErrorIs(t, logIn("mistyped"), kerr.SaslAuthenticationFailed)
				}
			})
		}
		time.Sleep(500 * time.Millisecond)
		require.NoError(t, logIn(testPassword))
		mistaken.Wait()

		_, err := c.Client().SetToken(t.Context(), "billing", wpd.TokenChange{Password: "mistyped"})
		require.NoError(t, err)
		require.NoError(t, logIn("mistyped"))
	}, testcluster.WithSecurity())
}
