package auth

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/internal/auth/certs"
	"github.com/wpd-io/wpd/internal/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
)

// Credentials are what a call arrives with.
type Credentials struct {
	Authorization string     // the header; empty: none
	Certificate   certs.Peer // verified by TLS; zero: none
	Forwarded     bool       // the call claims that a node makes it for a client
	Peer          string     // its address, for the audit log
}

// Token is a stored token.
type Token struct {
	api.Token
	Hash string // of the secret; empty for a client certificate
}

func (t Token) key() string {
	if t.Hash == "" {
		return certificateKey(t.Name)
	}
	return secretKey(t.Hash)
}

func certificateKey(name string) string { return "certificate " + name }
func secretKey(hash string) string      { return "secret " + hash }

// The kinds of identities, as the audit log has them.
const (
	byNothing     = "none"
	byRoot        = "root"
	byToken       = "token"
	byCertificate = "certificate"
	byNode        = "node"
)

// identity is a caller. All calls with the same token share one.
type identity struct {
	kind, name       string
	grants           grants
	created, expires time.Time
	quota            *byteQuota // nil: no limit

	ended atomic.Pointer[error] // why it is not valid now; nil: it is
}

var (
	anonymous = &identity{kind: byNothing, name: "anonymous", grants: everything}
	unknown   = &identity{kind: byNothing, name: "unknown"}
)

func (id *identity) stored() bool { return id.kind == byToken || id.kind == byCertificate }

func (id *identity) String() string {
	if id.kind == byRoot {
		return "the root token"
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
	switch ended := id.ended.Load(); {
	case ended != nil:
		return *ended
	case !id.expires.IsZero() && !now.Before(id.expires.Add(grace)):
		return fmt.Errorf("%w: %s expired at %s", api.ErrUnauthenticated, id, id.expires.UTC().Format(time.RFC3339))
	case id.stored() && int64(now.Sub(a.started)) >= a.trustedUntil.Load():
		return errUnconfirmed
	}
	return nil
}

// authenticate finds the caller. A token takes precedence over a certificate. The identity
// is never nil.
func (a *Authorizer) authenticate(ctx context.Context, c Credentials) (*identity, error) {
	switch cert := c.Certificate; {
	case a.cfg.Mode == Off:
		return anonymous, nil
	case c.Authorization != "":
		return a.bearer(ctx, c.Authorization)
	case cert.Node:
		// A node's key gives control of Raft anyway.
		return &identity{kind: byNode, name: cert.Name, grants: everything}, nil
	case cert.Name != "":
		return a.find(ctx, certificateKey(cert.Name), fmt.Errorf(
			"%w: the client certificate %.255q has no permissions; wpd token create NAME --client-cert gives it some", api.ErrUnauthenticated, cert.Name))
	case a.cfg.Mode == Optional:
		return anonymous, nil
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
	case !strings.HasPrefix(token, secret.Prefix):
		return unknown, errUnknownToken
	}
	return a.find(ctx, secretKey(hash), errUnknownToken)
}

// find looks up a stored token. Before it refuses, it asks the leader: the token may just have
// been created or resumed at another node.
func (a *Authorizer) find(ctx context.Context, key string, missing error) (*identity, error) {
	look := func() (*identity, error) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.syncLocked()
		if id := a.stored[key]; id != nil {
			return id, a.check(id, time.Now(), 0)
		}
		return unknown, missing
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
	for _, t := range tokens {
		id := a.stored[t.key()]
		if id == nil || !id.created.Equal(t.Created) {
			id = a.newIdentity(t)
		}
		switch t.State {
		case api.TokenRevoked:
			id.end("was revoked")
		case api.TokenSuspended:
			id.end("was suspended by a restore or a recovery; an admin can check it and run wpd token resume")
		default:
			id.ended.Store(nil)
		}
		next[t.key()] = id
	}
	for key, id := range a.stored {
		if next[key] != id {
			id.end("was revoked")
		}
	}
	a.stored = next
}

func (a *Authorizer) newIdentity(t Token) *identity {
	id := &identity{kind: byToken, name: t.Name, created: t.Created, expires: t.Expires, quota: newByteQuota(t.AppendBytesPerSec)}
	if t.ClientCertificate {
		id.kind = byCertificate
	}
	for _, s := range t.Allow {
		g, err := ParseGrant(s)
		if err != nil {
			a.cfg.Logger.Warn("ignored a grant that this version does not know", "token", t.Name, "err", err)
			continue
		}
		id.grants = append(id.grants, g)
	}
	return id
}
