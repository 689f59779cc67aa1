package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
)

var shortLived = wpd.TokenConfig{Allow: []string{"append,read:t"}, Lifetime: 10 * time.Second}

// logInAgain returns the lifetime that the node announces.
func logInAgain(t *testing.T, conn *kafkatest.Conn, token string) time.Duration {
	kafkatest.Ask[*kmsg.SASLHandshakeResponse](conn, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	resp := kafkatest.Ask[*kmsg.SASLAuthenticateResponse](conn, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("\x00\x00" + token)})
	require.Zero(t, resp.ErrorCode)
	return time.Duration(resp.SessionLifetimeMillis) * time.Millisecond
}

func TestLoginIsRenewed(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		require.Zero(t, logInAgain(t, conn, c.Token), "the root token does not expire")
		for i, idle := range []time.Duration{9 * time.Second, 15 * time.Second, 0} {
			loginAs(t, c, fmt.Sprint("token", i), shortLived)
			require.InDelta(t, 9.5, logInAgain(t, conn, c.Token).Seconds(), 0.5)
			require.EqualValues(t, i, produce(t, conn, 0, batchOf("a")))
			time.Sleep(idle)
		}
		require.NoError(t, c.Client().RevokeToken(t.Context(), "token1"), "the connection no longer depends on it")

		poll, began := kafkatest.FetchRequest("t", 0, 3), time.Now()
		poll.MaxWaitMillis = 300_000
		require.Empty(t, valuesOf(t, kafkatest.Ask[*kmsg.FetchResponse](conn, poll).Topics[0].Partitions[0]))
		require.InDelta(t, 10, time.Since(began).Seconds(), 1, "a long poll is answered at the expiry")
		require.ErrorIs(t, conn.Login("PLAIN", "\x00\x00"+c.Token), kerr.SaslAuthenticationFailed)
		requireClosed(t, conn)
	}, testcluster.WithSecurity())
}

// A producer without idempotence repeats each request that has no answer.
func TestEndOfALoginAnswersWhatIsStored(t *testing.T) {
	for _, end := range []string{"expiry", "revocation"} {
		t.Run(end, func(t *testing.T) {
			onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, root *kafkatest.Conn) {
				conn := loginAs(t, c, "app", shortLived)
				produce(t, conn, 0, batchOf("a"))
				if end == "expiry" {
					time.Sleep(9 * time.Second)
				}
				held := c.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
				require.NoError(t, conn.Send(kafkatest.ProduceRequest("t", 0, batchOf("b"))))
				if time.Sleep(100 * time.Millisecond); end == "revocation" {
					require.NoError(t, c.Client().RevokeToken(t.Context(), "app"))
				}
				time.Sleep(1500 * time.Millisecond)
				require.NoError(t, conn.Send(kafkatest.ProduceRequest("t", 0, batchOf("too late"))))
				time.Sleep(100 * time.Millisecond)
				require.Equal(t, []string{"a"}, valuesOf(t, root.Fetch("t", 0, 0)))
				held.Release()
				held.Remove()
				require.EqualValues(t, 1, kafkatest.Ask[*kmsg.ProduceResponse](conn, nil).Topics[0].Partitions[0].BaseOffset)
				requireClosed(t, conn)
				require.Equal(t, []string{"a", "b"}, valuesOf(t, root.Fetch("t", 0, 0)))
			}, testcluster.WithSecurity())
		})
	}
}

func TestRequestOutlastsItsLogin(t *testing.T) {
	onOneNode(t, 2, nil, func(t *testing.T, c *kafkatest.Cluster, _ *kafkatest.Conn) {
		config := shortLived
		config.AppendBytesPerSec = 1000
		conn, began := loginAs(t, c, "slow", config), time.Now()
		resp := kafkatest.Ask[*kmsg.ProduceResponse](conn, kafkatest.ProduceRequest("t", 0, batchOf("a"), batchOf(string(make([]byte, 13_000)))))
		require.Greater(t, time.Since(began), config.Lifetime)
		require.Zero(t, resp.Topics[0].Partitions[1].ErrorCode)
	}, testcluster.WithSecurity())
}
