package auth

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/internal/security/certs"
	"github.com/wpd-io/wpd/wal/api"
)

// Credentials are what a call arrives with.
type Credentials struct {
	Authorization    string         // the header; empty: none
	Password         *PasswordProof // of an earlier login on the connection; nil: none
	Certificate      certs.Peer     // verified by TLS; zero: none
	CertificateFault error          // why TLS did not accept the client's certificate; nil: it did, or there is none
	Forwarded        bool           // the call claims that a node makes it for a client
	Peer             string         // its address, for the audit log
}

// OnlyCertificate reports whether the caller has shown a client certificate, valid or not, and nothing else.
func (c Credentials) OnlyCertificate() bool {
	shown := c.Certificate != certs.Peer{} || c.CertificateFault != nil
	return shown && c.Authorization == "" && c.Password == nil
}

// Token is a stored token.
type Token struct {
	api.Token
	Hash     string          // of the secret; empty if there is none
	LinkKey  string          // the public key of its signed links; empty if there is none
	Verifier secret.Verifier // of the user's password
	DecoyKey string          // makes the salts of unknown users
}

func (t Token) key() string {
	switch {
	case t.Hash != "":
		return secretKey(t.Hash)
	case t.User != "":
		return userKey(t.User)
	case t.Claim != "":
		return claimKey(t.Claim)
	case t.Certificate != "":
		return subjectKey(t.Certificate)
	}
	return certificateKey(t.Name)
}

func (t Token) kind() string {
	switch {
	case t.User != "":
		return byPassword
	case t.ClientCertificate:
		return byCertificate
	}
	return byToken
}

func subjectKey(name string) string     { return "subject " + name }
func userKey(name string) string        { return "user " + name }
func certificateKey(name string) string { return "certificate " + name }
func claimKey(claim string) string      { return "claim " + claim }
func secretKey(hash string) string      { return "secret " + hash }

// The kinds of identities, as the audit log has them.
const (
	byNothing     = "none"
	byRoot        = "root"
	byToken       = "token"
	byCertificate = "certificate"
	byPassword    = "password"
	byOIDC        = "oidc"
	byLink        = "link"
	byNode        = "node"
)

// identity is a caller. All calls with the same token share one.
type identity struct {
	kind, name string
	created    time.Time
	linkKey    string          // see Token.LinkKey
	verifier   secret.Verifier // a new password makes a new identity
	rotated    time.Time       // when this node saw that password replace another; zero: it did not
	revoked    bool            // guarded by Authorizer.mu
	jwt        *jwtLogin       // nil unless the kind is byOIDC

	access atomic.Pointer[access]
	ended  atomic.Pointer[error] // why it is not valid now; nil: it is
}

var (
	anonymous = newIdentity(byNothing, "anonymous", access{grants: everything})
	unknown   = newIdentity(byNothing, "unknown", access{})
)

// stored reports whether the grants come from stored tokens.
func (id *identity) stored() bool {
	return id.kind == byToken || id.kind == byCertificate || id.kind == byPassword || id.kind == byOIDC
}

func (id *identity) String() string {
	switch id.kind {
	case byRoot:
		return "the root token"
	case byOIDC:
		return fmt.Sprintf("the OIDC token of %q", id.name)
	case byPassword:
		return fmt.Sprintf("token %q", id.name)
	}
	return fmt.Sprintf("%s %q", id.kind, id.name)
}

func (id *identity) end(why string) {
	err := fmt.Errorf("%w: %s %s", api.ErrUnauthenticated, id, why)
	id.ended.Store(&err)
}

// unconfirmedError is also api.ErrClosed, because that makes a client go to another node.
type unconfirmedError struct{}

func (unconfirmedError) Error() string {
	return "unavailable: this node cannot tell whether the token is valid, because it cannot confirm its metadata with the leader or, " +
		"without a data directory, with the bucket; try again, at another node if there is one, or use the root token"
}

func (unconfirmedError) Unwrap() []error { return []error{api.ErrClosed, api.ErrUnavailable} }

var (
	errUnconfirmed  error = unconfirmedError{}
	errNoToken            = fmt.Errorf("%w: the call has no token and no client certificate", api.ErrUnauthenticated)
	errNoBearer           = fmt.Errorf("%w: the authorization header is not of the form \"Bearer TOKEN\"", api.ErrUnauthenticated)
	errUnknownToken       = fmt.Errorf("%w: unknown token: it is wrong, or belongs to another cluster", api.ErrUnauthenticated)
)

// check returns why an identity is not valid now. It takes no lock.
func (a *Authorizer) check(id *identity, now time.Time, grace time.Duration) error {
	err := id.checkOwn(now, grace)
	if err == nil && id.stored() && !a.trusted(now) {
		return errUnconfirmed
	}
	return err
}

// checkOwn is check without the question whether this node's tokens are current.
func (id *identity) checkOwn(now time.Time, grace time.Duration) error {
	expires := id.expires()
	switch ended := id.ended.Load(); {
	case ended != nil:
		return *ended
	case !expires.IsZero() && !now.Before(expires.Add(grace)):
		return fmt.Errorf("%w: %s expired at %s", api.ErrUnauthenticated, id, expires.UTC().Format(time.RFC3339))
	}
	return nil
}

// trusted reports whether the stored tokens were confirmed recently enough.
func (a *Authorizer) trusted(now time.Time) bool {
	return int64(now.Sub(a.started)) < a.trustedUntil.Load()
}

// authenticate finds the caller. A token or a password takes precedence over a certificate. The identity
// is never nil.
func (a *Authorizer) authenticate(ctx context.Context, c Credentials) (*identity, error) {
	switch cert := c.Certificate; {
	case a.cfg.Mode == Off:
		return anonymous, nil
	case c.Authorization != "":
		return a.bearer(ctx, c.Authorization)
	case c.Password != nil:
		return a.proven(ctx, c.Password)
	case cert.Node:
		// A node's key gives control of Raft anyway.
		return newIdentity(byNode, cert.Name, access{grants: everything}), nil
	case len(cert.Subjects()) > 0:
		return a.certificate(ctx, cert)
	case a.cfg.Mode == Optional:
		return anonymous, nil
	case c.CertificateFault != nil:
		return unknown, fmt.Errorf("%w: %w", api.ErrUnauthenticated, c.CertificateFault)
	case cert != certs.Peer{}:
		return unknown, errNamelessCertificate
	}
	return unknown, errNoToken
}

func (a *Authorizer) bearer(ctx context.Context, header string) (*identity, error) {
	scheme, token, _ := strings.Cut(header, " ")
	if token = strings.TrimSpace(token); !strings.EqualFold(scheme, "Bearer") || token == "" {
		return unknown, errNoBearer
	}
	// Only hashes are compared, so the time taken says nothing about a secret.
	hash := secret.Hash(token)
	a.mu.Lock()
	root := a.roots[hash]
	a.mu.Unlock()
	switch {
	case root != nil:
		return root, nil
	case isJWT(token) && secret.IsLink(token):
		return refusedLink, errLinkAsBearer
	case isJWT(token):
		return a.jwtBearer(ctx, token, hash)
	case !strings.HasPrefix(token, secret.Prefix):
		return unknown, errUnknownToken
	}
	return a.findBy(ctx, func() (*identity, error) {
		if id := a.stored[secretKey(hash)]; id != nil {
			return id, nil
		}
		return nil, errUnknownToken
	})
}

// findBy looks up a stored token with match, which runs under a.mu. Before it refuses, it asks the
// leader: the token may just have been created or resumed at another node.
func (a *Authorizer) findBy(ctx context.Context, match func() (*identity, error)) (*identity, error) {
	look := func() (*identity, error) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.syncLocked()
		id, err := match()
		if err != nil {
			return unknown, err
		}
		return id, a.check(id, time.Now(), 0)
	}
	id, err := look()
	switch {
	case err == nil:
		return id, nil
	case a.confirm(ctx) == nil:
		return look()
	case id == unknown:
		return id, errUnconfirmed
	}
	return id, err
}

// syncLocked takes over the changes of the stored tokens.
func (a *Authorizer) syncLocked() {
	if a.meta == nil {
		return
	}
	tokens, changed := a.meta.Tokens()
	if !changed {
		return
	}
	next := make(map[string]*identity, len(tokens))
	a.linkSigners = make(map[string]*identity)
	for _, t := range tokens {
		if t.DecoyKey != "" {
			a.decoyKey = t.DecoyKey
		}
		// Revoked tokens may have the subject, the claim or the user of one other token.
		if t.State == api.TokenRevoked && next[t.key()] != nil {
			continue
		}
		id := a.stored[t.key()]
		sameToken := id != nil && id.name == t.Name && id.created.Equal(t.Created)
		if !sameToken || id.verifier != t.Verifier {
			id = &identity{kind: t.kind(), name: t.Name, created: t.Created, linkKey: t.LinkKey, verifier: t.Verifier}
			if sameToken {
				id.rotated = time.Now()
			}
		}
		id.revoked = t.State == api.TokenRevoked
		switch t.State {
		case api.TokenRevoked:
			id.end("was revoked")
		case api.TokenSuspended:
			id.end("was suspended by a restore or a recovery; an admin can check it and run wpd token resume")
		default:
			id.ended.Store(nil)
		}
		a.updateAccess(id, t)
		next[t.key()] = id
		if t.LinkKey != "" {
			a.linkSigners[t.LinkKey] = id
		}
	}
	for key, id := range a.stored {
		switch now := next[key]; {
		case now == id:
		case now != nil && now.name == id.name && now.created.Equal(id.created):
			id.end("has a new password")
		default:
			id.end("was revoked")
		}
	}
	a.stored = next
	a.matchJWTsLocked()
}
