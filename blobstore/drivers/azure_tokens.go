//go:build !wpd_no_azure

package drivers

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
)

// azureScope is the scope of a token for Blob Storage, in all of Azure's clouds.
const azureScope = "https://storage.azure.com/.default"

// azureTokens fetches tokens from azidentity's default chain. Not for concurrent use.
type azureTokens struct {
	store *transport
	found azcore.TokenCredential
}

// find begins with a new chain, which has no cached token. It sends no request.
func (a *azureTokens) find() error {
	options := policy.ClientOptions{Transport: a.store, Telemetry: policy.TelemetryOptions{ApplicationID: agent}}
	found, err := azidentity.NewDefaultAzureCredential(&azidentity.DefaultAzureCredentialOptions{ClientOptions: options})
	if err != nil {
		return err
	}
	a.found = found
	return nil
}

// fetch implements renewal.Fetch. It keeps the chain until a token is refused, because a new one may choose another
// identity. The chain renews its cached token in the last five minutes, or earlier if the token service says so.
func (a *azureTokens) fetch(ctx context.Context, refused bool) (http.RoundTripper, time.Time, error) {
	if refused {
		if err := a.find(); err != nil {
			return nil, time.Time{}, err
		}
	}
	token, err := a.found.GetToken(ctx, policy.TokenRequestOptions{Scopes: []string{azureScope}})
	if err != nil {
		return nil, time.Time{}, err
	}
	return bearer{token: token.Token, next: a.store}, token.ExpiresOn, nil
}

// azureRefusesToken leaves out the other answers with 403, which are about permissions.
func azureRefusesToken(res *http.Response) bool {
	return res.StatusCode == http.StatusUnauthorized || res.Header.Get("X-Ms-Error-Code") == "AuthenticationFailed"
}

// bearer adds a token to each request.
type bearer struct {
	token string
	next  http.RoundTripper
}

func (b bearer) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.Header.Set("Authorization", "Bearer "+b.token)
	return b.next.RoundTrip(req)
}

// tlsOnly refuses a request that would show its token to the network.
type tlsOnly struct{ next http.RoundTripper }

func (t tlsOnly) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.URL.Scheme == "https" {
		return t.next.RoundTrip(req)
	}
	if req.Body != nil {
		_ = req.Body.Close() // it was not read
	}
	return nil, errors.New("the token of an Azure identity is sent only over TLS; use protocol=https, or set AZURE_STORAGE_KEY")
}
