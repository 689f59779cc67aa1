package auth

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func TestRouteEndsWithItsPermission(t *testing.T) {
	const pattern = "GET /v1/entries/{name...}"
	bubble.Test(t, func(t *testing.T) {
		a := newAuthorizer(t, api.Token{Name: "app", Allow: []string{"read:*"}, Version: 1})
		mux, ended := NewMux(a), make(chan error, 2)
		mux.HandleFunc(pattern, func(_ http.ResponseWriter, r *http.Request) {
			<-r.Context().Done()
			ended <- context.Cause(r.Context())
		})
		for _, name := range []string{"kept", "lost"} {
			r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/entries/"+name, nil)
			r.Header.Set("Authorization", "Bearer wpd_app")
			go mux.ServeHTTP(httptest.NewRecorder(), r)
		}
		time.Sleep(time.Second)
		a.Attach(&oneToken{token: api.Token{Name: "app", Allow: []string{"read:kept"}, Version: 2}})
		time.Sleep(time.Second)
		require.Len(t, ended, 1)
		require.ErrorContains(t, <-ended, `lacks the permission read on log "lost"`)
	})
}

// oneUser is metadata with the token of one user.
type oneUser struct {
	oneToken
	user Token
}

func (m *oneUser) Tokens() ([]Token, bool) { return []Token{m.user}, true }

func TestSuspensionShowsOnlyWithTheRightPassword(t *testing.T) {
	verifier, err := secret.NewVerifier("right")
	require.NoError(t, err)
	a := newAuthorizer(t, api.Token{})
	a.Attach(&oneUser{user: Token{Token: api.Token{Name: "app", User: "Billing", State: api.TokenSuspended}, Verifier: verifier}})
	for password, want := range map[string]string{"right": "suspended", "other": "password is wrong"} {
		login, err := a.BeginPassword(t.Context(), "kafka/Connect", "10.0.0.1:1", "Billing")
		require.NoError(t, err)
		proof, err := login.Finish(t.Context(), login.Verifier.Matches(password))
		if err == nil {
			_, err = a.Begin(t.Context(), "kafka/Connect", Credentials{Password: proof})
		}
		require.ErrorContains(t, err, want)
	}
}

func TestReadQuotaBelongsToTheStoredToken(t *testing.T) {
	a := newAuthorizer(t, api.Token{Name: "app", Version: 1})
	app, err := beginAppend(t, a, "wpd_app")
	require.NoError(t, err)
	root, err := beginAppend(t, a, rootSecret)
	require.NoError(t, err)
	quota := app.ReadQuota()
	require.NotSame(t, sharedReads, quota)
	require.Same(t, sharedReads, root.ReadQuota())

	a.mu.Lock()
	a.updateAccess(app.who, Token{Token: api.Token{Name: "app", Version: 2}})
	a.mu.Unlock()
	require.Same(t, quota, app.ReadQuota(), "a change of the token gives it no further cores")
	require.Same(t, quota, combine([]*access{app.who.access.Load()}, time.Time{}).reads, "OIDC subjects share it")
}
