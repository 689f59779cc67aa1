package auth

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"weak"

	"github.com/wpd-io/wpd/wal/api"
)

// ClaimBytesMax is the length of the longest NAME=VALUE that a stored token can stand for.
const ClaimBytesMax = 512

// Issuer verifies OIDC tokens. Package oidc implements it.
type Issuer interface {
	// Verify returns what a valid token says. Errors: api.ErrUnauthenticated, api.ErrUnavailable.
	Verify(ctx context.Context, token string) (JWT, error)
}

// JWT is a verified OIDC token.
type JWT struct {
	// Subject names the caller in errors and in the audit log. It gives no permission, whatever it is.
	Subject string
	Expires time.Time
	// Claims has a NAME=VALUE for each value of each claim.
	Claims []string
	// Withdrawn reports whether the issuer has stopped publishing the key that signed the token. It does not block.
	Withdrawn func() bool
}

// jwtLogin is a JWT with the stored tokens that stand for its claims. Authorizer.mu guards it.
type jwtLogin struct {
	JWT
	matched []*access // of the active tokens, by their names
	rematch time.Time // when the first of them expires; zero: never
}

// refusedJWT is the caller of an OIDC token that does not verify, whose subject therefore cannot be trusted.
var refusedJWT = newIdentity(byOIDC, "unknown", access{})

var errNoIssuer = fmt.Errorf("%w: the token is a JWT, but this node has no oidc_issuer", api.ErrUnauthenticated)

// CheckClaim returns an api.ErrInvalid unless a JWT could have the claim.
func CheckClaim(claim string) error {
	name, value, _ := strings.Cut(claim, "=")
	switch {
	case name == "" || value == "":
		return fmt.Errorf("%w: claim %.300q: want NAME=VALUE, such as groups=billing or realm_access.roles=billing", api.ErrInvalid, claim)
	case name != strings.TrimSpace(name) || value != strings.TrimSpace(value):
		return fmt.Errorf("%w: claim %.300q: want no space around the name or the value, because they are compared exactly", api.ErrInvalid, claim)
	case IsScope(name) && strings.Contains(value, " "):
		return fmt.Errorf("%w: claim %.300q: want one scope; create a token for each", api.ErrInvalid, claim)
	}
	return nil
}

// IsScope reports whether spaces separate the values of a claim.
func IsScope(name string) bool { return name == "scope" || name == "scp" }

// isJWT reports whether a text has the form of a signed JWT, whose header names its algorithm. A password with two dots does not.
func isJWT(text string) bool {
	if strings.Count(text, ".") != 2 {
		return false
	}
	encoded, _, _ := strings.Cut(text, ".")
	header, err := base64.RawURLEncoding.DecodeString(encoded)
	return err == nil && bytes.Contains(header, []byte(`"alg"`))
}

// jwtBearer finds the caller of an OIDC token. It verifies the token only if no other call has done so
// recently, because a Kafka connection presents it for each request.
func (a *Authorizer) jwtBearer(ctx context.Context, token, hash string) (*identity, error) {
	if a.cfg.Issuer == nil {
		return refusedJWT, errNoIssuer
	}
	a.mu.Lock()
	id := a.jwts[hash].Value()
	a.mu.Unlock()
	if id == nil {
		verified, err := a.cfg.Issuer.Verify(ctx, token)
		if err != nil {
			return refusedJWT, err
		}
		id = a.addJWT(hash, verified)
	}
	_, err := a.findBy(ctx, func() (*identity, error) {
		if ended := id.ended.Load(); ended != nil {
			return nil, *ended // as for an unknown token, only the leader can tell that none matches
		}
		return id, nil
	})
	return id, err
}

// addJWT returns the identity of a verified token, which a concurrent call may have made.
func (a *Authorizer) addJWT(hash string, verified JWT) *identity {
	a.mu.Lock()
	defer a.mu.Unlock()
	if id := a.jwts[hash].Value(); id != nil {
		return id
	}
	id := newIdentity(byOIDC, clip(verified.Subject), access{expires: verified.Expires, replaced: make(chan struct{})})
	id.jwt = &jwtLogin{JWT: verified}
	a.matchClaimsLocked(id)
	a.jwts[hash] = weak.Make(id)
	return id
}

// matchJWTsLocked gives all OIDC tokens in use the changes of the stored tokens.
func (a *Authorizer) matchJWTsLocked() {
	for _, entry := range a.jwts {
		if id := entry.Value(); id != nil {
			a.matchClaimsLocked(id)
		}
	}
}

// sweepJWTsLocked forgets the OIDC tokens that no call uses, and applies withdrawn keys and expired stored tokens to the others.
func (a *Authorizer) sweepJWTsLocked() {
	now := time.Now()
	for hash, entry := range a.jwts {
		switch id := entry.Value(); {
		case id == nil:
			delete(a.jwts, hash)
		case id.jwt.Withdrawn():
			id.end("was signed with a key that the issuer has withdrawn")
			delete(a.jwts, hash)
		case !id.jwt.rematch.IsZero() && !now.Before(id.jwt.rematch):
			a.matchClaimsLocked(id)
		}
	}
}

// matchClaimsLocked gives a JWT the grants of the active tokens that stand for its claims. It ends the JWT if there is none.
func (a *Authorizer) matchClaimsLocked(id *identity) {
	why := "no token stands for any of its claims; wpd token create NAME --claim CLAIM=VALUE makes one"
	now := time.Now()
	var matched []*access
	id.jwt.rematch = time.Time{}
	for _, claim := range id.jwt.Claims {
		token := a.stored[claimKey(claim)]
		if token == nil {
			continue
		}
		if err := token.checkOwn(now, 0); err != nil {
			why = strings.TrimPrefix(err.Error(), api.ErrUnauthenticated.Error()+": ")
			continue
		}
		matched = append(matched, token.access.Load())
		if at := token.expires(); !at.IsZero() && (id.jwt.rematch.IsZero() || at.Before(id.jwt.rematch)) {
			id.jwt.rematch = at
		}
	}
	if len(matched) == 0 {
		id.end("has no permissions: " + why)
		return // the grants stay, so that open calls end for this reason and not for a missing permission
	}
	slices.SortFunc(matched, func(x, y *access) int { return strings.Compare(x.owner, y.owner) })
	if !slices.Equal(matched, id.jwt.matched) {
		id.jwt.matched = matched
		close(id.access.Swap(combine(matched, id.jwt.Expires)).replaced)
	}
	id.ended.Store(nil)
}

// combine returns the grants of all the tokens with the strictest of their limits, so that no further claim lifts a
// limit. The quota and the owner are those of a stored token, which bounds what any number of subjects can use.
func combine(tokens []*access, expires time.Time) *access {
	all := &access{expires: expires, replaced: make(chan struct{})}
	for _, x := range tokens {
		all.grants = append(all.grants, x.grants...)
		all.tokens = append(all.tokens, x.owner)
		if x.quota != nil && (all.quota == nil || x.quota.perSecond < all.quota.perSecond) {
			all.quota = x.quota
		}
	}
	logsMax := func(x *access) uint64 { return cmp.Or(x.logsMax, math.MaxUint64) }
	owner := slices.MinFunc(tokens, func(x, y *access) int { return cmp.Compare(logsMax(x), logsMax(y)) })
	all.owner = owner.owner
	all.reads = owner.reads
	return all
}
