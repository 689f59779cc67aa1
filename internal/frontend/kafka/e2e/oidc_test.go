package e2e

import (
	"context"
	"testing"
	"time"

	"github.com/oauth2-proxy/mockoidc"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/security/auth/oidc/oidctest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

func TestFranzGoLogsInWithAProvidersToken(t *testing.T) {
	provider, err := mockoidc.Run()
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, provider.Shutdown()) })
	session, err := provider.SessionStore.NewSession("openid groups", "", &mockoidc.MockUser{Subject: "jane", Groups: []string{"design", "billing"}}, "", "")
	require.NoError(t, err)
	token, err := session.IDToken(provider.Config(), provider.Keypair, provider.Now())
	require.NoError(t, err)

	c := kafkatest.Start(t, 1, func(c *node.Config) {
		c.Auth.OIDCIssuer = provider.Issuer()
		c.Auth.OIDCAudience = provider.ClientID
	}, testcluster.WithSecurity())
	c.CreateTopic("t", 1)
	c.CreateTopic("other", 1)
	_, c.Token, err = c.Client().CreateToken(t.Context(), "billing", wpd.TokenConfig{Claim: "groups=billing", Allow: []string{"append:t"}})
	require.NoError(t, err)
	client := c.Kafka(kgo.SASL(oauth.Oauth(func(context.Context) (oauth.Auth, error) { return oauth.Auth{Token: token}, nil })), kgo.ProducerLinger(0))
	require.NoError(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	require.ErrorIs(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "other"}).FirstErr(), kerr.TopicAuthorizationFailed)
}

func TestConnectionRenewsItsOIDCToken(t *testing.T) {
	key := oidctest.NewKey(t, "k")
	file := key.File()
	onOneNode(t, 1, func(c *node.Config) {
		c.Auth.OIDCIssuer = oidctest.Issuer
		c.Auth.OIDCAudience = oidctest.Audience
		c.Auth.OIDCKeys = file
	}, func(t *testing.T, c *kafkatest.Cluster, _ *kafkatest.Conn) {
		var err error
		_, c.Token, err = c.Client().CreateToken(t.Context(), "app", wpd.TokenConfig{Claim: "sub=" + oidctest.Subject, Allow: []string{"append,read:t"}})
		require.NoError(t, err)
		logIn := func(conn *kafkatest.Conn, claims oidctest.Claims) (time.Duration, error) {
			return logInWith(t, conn, oauth.Auth{Token: key.Sign(time.Minute, claims)}.AsMechanism())
		}
		_, err = logIn(c.Conn(0), oidctest.Claims{"aud": "other"})
		require.ErrorIs(t, err, kerr.SaslAuthenticationFailed)

		conn := c.Conn(0)
		for range 2 { // the second login comes after the first token's end
			lifetime, err := logIn(conn, nil)
			require.NoError(t, err)
			require.InDelta(t, 60, lifetime.Seconds(), 1.1)
			produce(t, conn, 0, batchOf("a"))
			time.Sleep(time.Minute)
		}
		require.NoError(t, conn.Send(kafkatest.ProduceRequest("t", 0, batchOf("late"))))
		requireClosed(t, conn)

		conn = c.Conn(0)
		_, err = logInWith(t, conn, plain.Auth{User: "any", Pass: key.Sign(time.Hour, nil)}.AsMechanism())
		require.NoError(t, err)
		require.EqualValues(t, 2, produce(t, conn, 0, batchOf("b")))
		require.NoError(t, c.Client().RevokeToken(t.Context(), "app"))
		began := time.Now()
		requireClosed(t, conn)
		require.Less(t, time.Since(began), 5*time.Second)
	}, testcluster.WithSecurity())
}
