//go:build !wpd_no_gcs

package drivers

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"cloud.google.com/go/auth"
	"cloud.google.com/go/auth/credentials"
	"cloud.google.com/go/auth/httptransport"
	gcs "google.golang.org/api/storage/v1"
)

// findGoogleCredentials returns the credentials in a file's content, or the default ones if that is empty. They have no
// cached token.
func findGoogleCredentials(content []byte) (*auth.Credentials, error) {
	options := &credentials.DetectOptions{Scopes: []string{gcs.DevstorageReadWriteScope}, DisableAsyncRefresh: true}
	if len(content) == 0 {
		return credentials.DetectDefault(options)
	}
	var file struct{ Type credentials.CredType }
	if err := json.Unmarshal(content, &file); err != nil {
		return nil, err
	}
	return credentials.NewCredentialsFromJSON(file.Type, content, options)
}

// googleTokens fetches the tokens of one identity. Not for concurrent use.
type googleTokens struct {
	store    *transport
	universe string
	found    *auth.Credentials
}

// fetch implements renewal.Fetch. The SDK cannot drop a cached token, so each fetch parses a file's credentials again.
// Those of the machine stay until a token is refused, because a new search may find another identity. They renew their
// token in its last four minutes.
func (g *googleTokens) fetch(ctx context.Context, refused bool) (http.RoundTripper, time.Time, error) {
	if content := g.found.JSON(); refused || len(content) > 0 {
		found, err := findGoogleCredentials(content)
		if err != nil {
			return nil, time.Time{}, err
		}
		g.found = found
	}
	token, err := g.found.Token(ctx)
	if err != nil {
		return nil, time.Time{}, err
	}
	// The SDK's transport sets the headers, and keeps a token from going to another universe.
	fixed := auth.NewCredentials(&auth.CredentialsOptions{
		TokenProvider:          fixedToken{token},
		JSON:                   g.found.JSON(),
		UniverseDomainProvider: auth.CredentialsPropertyFunc(g.found.UniverseDomain),
	})
	client, err := httptransport.NewClient(&httptransport.Options{
		Credentials: fixed, UniverseDomain: g.universe, BaseRoundTripper: g.store, DisableTelemetry: true,
	})
	if err != nil {
		return nil, time.Time{}, err
	}
	return client.Transport, token.Expiry, nil
}

// fixedToken is an auth.TokenProvider with one token.
type fixedToken struct{ token *auth.Token }

func (f fixedToken) Token(context.Context) (*auth.Token, error) { return f.token, nil }

func googleRefusesToken(res *http.Response) bool { return res.StatusCode == http.StatusUnauthorized }
