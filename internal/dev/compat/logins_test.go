package compat_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/compat"
)

// requirePassword logs in with each mechanism, and requires that the replaced password is refused.
func requirePassword(t *testing.T, s server, token compat.Token) {
	t.Helper()
	login := scram.Auth{User: token.User, Pass: token.Password}
	for _, mechanism := range []sasl.Mechanism{login.AsSha256Mechanism(), login.AsSha512Mechanism(), plain.Auth{User: login.User, Pass: login.Pass}.AsMechanism()} {
		require.NotZero(t, topicID(t, s.kafkaClient(t, kgo.SASL(mechanism)), "undeleted"), mechanism.Name())
	}
	login.Pass = replacedPassword
	err := s.kafkaClient(t, kgo.SASL(login.AsSha256Mechanism())).Ping(t.Context())
	require.ErrorIs(t, err, kerr.SaslAuthenticationFailed)
}

const replacedPassword = "the first password"

// addLogins creates a token of each kind that has no secret, and changes one.
func (r *recorder) addLogins() {
	r.token("subject", wpd.TokenConfig{Allow: []string{"describe:*"}, Certificate: "Order Service"})
	r.token("claim", wpd.TokenConfig{Allow: []string{"read:orders"}, Claim: "groups=Data Analysts"})
	r.token("user", wpd.TokenConfig{Allow: []string{"read:orders"}, User: "Billing App", Password: replacedPassword})
	change := wpd.TokenChange{Add: []string{"read:undeleted"}, Password: "the second password"}
	changed, err := r.client.SetToken(r.t.Context(), "user", change)
	require.NoError(r.t, err)
	r.tokens[len(r.tokens)-1] = compat.Token{Token: changed, Password: change.Password}
}
