package e2e

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
		for range 12 {
			stale.Go(func() {
				for ctx.Err() == nil {
					if logIn(testPassword) == nil {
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
