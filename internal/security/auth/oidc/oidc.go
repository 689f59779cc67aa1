// Package oidc verifies the JWTs of one OpenID Connect issuer. Package auth decides what they may do.
//
// One goroutine fetches the issuer's keys, at a limited rate. A verification never sends a request
// itself. It waits only if it needs a key that the node does not have, and then only briefly. So
// callers cannot flood the issuer, and an issuer that hangs holds up no other login.
package oidc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/wal/api"
)

// clockSkew is how far the issuer's clock may be ahead. A token's end has no such allowance.
const clockSkew = time.Minute

// algorithms has only those with a public key. With HMAC, a published key would be the secret.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// Config says whose tokens are accepted.
type Config struct {
	Issuer   string // the claim iss
	Audience string // a value of the claim aud
	Keys     string // the URL or the file of a JWK set; empty: the issuer's discovery document has the URL
	CAFile   string // empty: the system's authorities
	Logger   *slog.Logger
	// AudienceClaim names the claim that must have Audience; empty: aud.
	AudienceClaim string
	// TokenType is what a token must have as typ, in its header or as a claim. Empty: anything but an
	// ID token; "any": that too.
	TokenType string
	// Transport replaces the network in tests.
	Transport http.RoundTripper
}

// audienceClaims say whom a token is for, or which client got it. Any other claim would let in the tokens of all clients.
var audienceClaims = []string{"aud", "client_id", "azp"}

func (c Config) audienceClaim() string { return cmp.Or(c.AudienceClaim, "aud") }

// Check returns an error for settings that cannot work. It reads no file.
func (c Config) Check() error {
	switch {
	case c.Issuer == "":
		return errors.New("oidc_audience, oidc_audience_claim, oidc_token_type, oidc_keys and oidc_ca need oidc_issuer")
	case c.Audience == "":
		return errors.New("oidc_issuer needs oidc_audience: without it, the tokens that the issuer makes for any other service would be accepted")
	case strings.Contains(c.Audience, ","):
		return fmt.Errorf("oidc_audience is %q; want one audience, and not a list", c.Audience)
	case !slices.Contains(audienceClaims, c.audienceClaim()):
		return fmt.Errorf("oidc_audience_claim is %q; want one of %s", c.AudienceClaim, strings.Join(audienceClaims, ", "))
	case strings.ContainsAny(c.TokenType, ", "):
		return fmt.Errorf("oidc_token_type is %q; want one type, such as at+jwt", c.TokenType)
	case c.Keys == "":
		return checkIssuerURL(c.Issuer)
	case isURL(c.Keys):
		if err := checkURL(c.Keys, true); err != nil {
			return fmt.Errorf("oidc_keys: %w", err)
		}
	}
	return nil
}

// Verifier implements auth.Issuer. Safe for concurrent use.
type Verifier struct {
	cfg           Config
	keys          *keySet
	metrics       telemetry.Metrics
	verifications *prometheus.CounterVec
}

// New begins to fetch the keys, and does not wait for them. Close must follow. Errors: *FileError.
func New(c Config) (*Verifier, error) {
	from, err := newSource(c)
	if err != nil {
		return nil, &FileError{err}
	}
	v := &Verifier{cfg: c}
	v.verifications = v.metrics.CounterVec("wpd_oidc_verifications_total",
		"OIDC tokens that the node has verified, by result: ok, refused, or unavailable if it lacked the key. Calls that repeat a valid token may count once.", "result")
	v.keys = newKeySet(from, c.Logger, &v.metrics)
	return v, nil
}

// FileError is the error of New for a file of keys or authorities that cannot be used.
type FileError struct{ error }

func (e *FileError) Unwrap() error { return e.error }

// Metrics returns the verifier's metrics.
func (v *Verifier) Metrics() []prometheus.Collector { return v.metrics.All }

// Close stops fetching keys.
func (v *Verifier) Close() { v.keys.close() }

// Verify implements auth.Issuer.
func (v *Verifier) Verify(ctx context.Context, token string) (auth.JWT, error) {
	verified, err := v.verify(ctx, token)
	result := "ok"
	if errors.Is(err, api.ErrUnauthenticated) {
		result = "refused"
	} else if err != nil {
		result = "unavailable"
	}
	v.verifications.WithLabelValues(result).Inc()
	return verified, err
}

func refusal(format string, args ...any) error {
	return fmt.Errorf("%w: the OIDC token %s", api.ErrUnauthenticated, fmt.Sprintf(format, args...))
}

func (v *Verifier) verify(ctx context.Context, token string) (auth.JWT, error) {
	if len(token) > certs.TokenBytesMax {
		return auth.JWT{}, refusal("has %d bytes, and the limit is %d; have the issuer leave out groups or other claims", len(token), certs.TokenBytesMax)
	}
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if wrong, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return auth.JWT{}, refusal("has the algorithm %.20q; want one of %v", wrong.Got, algorithms)
	}
	if err != nil {
		return auth.JWT{}, refusal("is malformed: %.200s", err)
	}
	// The claims come first, so that a token of another issuer gets a clear error and causes no fetch of keys.
	// The signature covers the same bytes.
	registered, all, err := decodeClaims(signed.UnsafePayloadWithoutVerification())
	if err != nil {
		return auth.JWT{}, refusal("has malformed claims: %.200s", err)
	}
	if err := cmp.Or(v.checkClaims(registered), v.checkAudience(registered, all), v.checkType(signed.Signatures[0].Header, all)); err != nil {
		return auth.JWT{}, err
	}
	subject := subjectOf(all)
	if subject == "" {
		return auth.JWT{}, refusal("has none of the claims sub, client_id and azp; want one that names the caller in the audit log")
	}
	signer, err := v.keys.signerOf(ctx, signed)
	if err != nil {
		return auth.JWT{}, err
	}
	return auth.JWT{Subject: subject, Expires: registered.Expiry.Time(), Claims: flatten(all), Withdrawn: signer.withdrawn.Load}, nil
}

func (v *Verifier) checkClaims(c jwt.Claims) error {
	now := time.Now()
	switch {
	case c.Issuer != v.cfg.Issuer:
		return refusal("has the issuer %.200q, but oidc_issuer is %q", c.Issuer, v.cfg.Issuer)
	case c.Expiry == nil:
		return refusal("has no claim exp; want a token that expires")
	case !now.Before(c.Expiry.Time()):
		return refusal("expired at %s", c.Expiry.Time().UTC().Format(time.RFC3339))
	case c.NotBefore != nil && c.NotBefore.Time().After(now.Add(clockSkew)):
		return refusal("is not valid before %s, and this node's clock shows %s", c.NotBefore.Time().UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	}
	return nil
}

func (v *Verifier) checkAudience(c jwt.Claims, all map[string]any) error {
	if name := v.cfg.audienceClaim(); name != "aud" {
		if client, _ := all[name].(string); client != v.cfg.Audience {
			return refusal("has %.100q in its claim %s, but oidc_audience is %q", client, name, v.cfg.Audience)
		}
		return nil
	}
	if slices.Contains(c.Audience, v.cfg.Audience) {
		return nil
	}
	advice := ""
	if _, hasClient := all["client_id"]; hasClient && len(c.Audience) == 0 {
		advice = "; if the issuer's access tokens never have one, set oidc_audience_claim to client_id"
	}
	return refusal("has the audience %.100q, but oidc_audience is %q%s", []string(c.Audience[:min(len(c.Audience), 4)]), v.cfg.Audience, advice)
}
