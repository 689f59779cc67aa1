package auth

import (
	"context"
	"encoding/base64"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// trustingIssuer accepts every token, and counts them.
type trustingIssuer struct{ verified int }

func (x *trustingIssuer) Verify(_ context.Context, token string) (JWT, error) {
	x.verified++
	return JWT{Subject: token, Expires: time.Now().Add(time.Hour), Claims: []string{"groups=a"}, Withdrawn: func() bool { return false }}, nil
}

// oneClaim is oneToken without the secret.
type oneClaim struct{ oneToken }

func (m *oneClaim) Tokens() ([]Token, bool) {
	all, changed := m.oneToken.Tokens()
	all[0].Hash = ""
	return all, changed
}

func TestJWTsAreKeptOnlyWhileInUse(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		issuer := new(trustingIssuer)
		a := newAuthorizer(t, api.Token{})
		a.Attach(&oneClaim{oneToken{token: api.Token{Name: "a", Claim: "groups=a"}}})
		a.cfg.Issuer = issuer
		header := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"RS256"}`))
		require.False(t, a.IsToken("eye.of.tiger"), "a password")
		open, err := beginAppend(t, a, header+".open.x")
		require.NoError(t, err)
		for i := range 100 {
			_, err := beginAppend(t, a, fmt.Sprint(header, ".closed.", i))
			require.NoError(t, err)
		}
		runtime.GC()
		time.Sleep(2 * sweepEvery)
		_, err = beginAppend(t, a, header+".open.x")
		require.NoError(t, err)
		require.Equal(t, 101, issuer.verified)
		a.mu.Lock()
		kept := len(a.jwts)
		a.mu.Unlock()
		require.Less(t, kept, 10)
		require.NoError(t, open.Valid())
	})
}
