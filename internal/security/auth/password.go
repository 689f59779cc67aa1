package auth

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
)

// ErrOtherUser refuses a login that asks for the permissions of another user.
var ErrOtherUser = fmt.Errorf("%w: the authorization identity must be empty, or the user name", api.ErrUnauthenticated)

var (
	errWrongPassword = fmt.Errorf("%w: the user name or the password is wrong", api.ErrUnauthenticated)
	errOldPassword   = fmt.Errorf("%w: the user's token was revoked, or has a new password", api.ErrUnauthenticated)
)

// PasswordProof shows that a client knew a user's password. It counts until the password changes.
type PasswordProof struct {
	key      string
	verifier secret.Verifier
}

// PasswordLogin is one attempt to log in with a password. It runs the same way whether or not the user exists.
type PasswordLogin struct {
	// Verifier is what the client's password or proof must match.
	Verifier secret.Verifier

	a                  *Authorizer
	action, peer, user string
	who                *identity // nil: there is no such user
	inRotation         bool      // see rotationLasts
}

func (l *PasswordLogin) limit() loginLimit {
	if l.inRotation {
		return rotationLimit{&l.a.failures}
	}
	return &l.a.failures
}

// ChecksCredentials reports whether a wrong password or token would be refused.
func (a *Authorizer) ChecksCredentials() bool { return a != nil && a.cfg.Mode != Off }

// IsToken reports whether a text that came in the place of a password is meant as a token.
func (a *Authorizer) IsToken(text string) bool {
	if !a.ChecksCredentials() || strings.HasPrefix(strings.TrimSpace(text), secret.Prefix) {
		return true
	}
	if a.cfg.Issuer != nil && isJWT(strings.TrimSpace(text)) {
		return true
	}
	hash := secret.Hash(strings.TrimSpace(text))
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.roots[hash] != nil
}

// BeginPassword begins a login. It needs ChecksCredentials. A refusal, also by Finish, goes to the
// audit log. Errors: *ThrottledError, api.ErrUnavailable.
func (a *Authorizer) BeginPassword(ctx context.Context, action, peer, user string) (*PasswordLogin, error) {
	l := &PasswordLogin{a: a, action: action, peer: peer, user: user}
	l.who, _ = a.user(user)
	l.inRotation = a.failures.inRotation(l.who, peer, user)
	if err := l.limit().check(peer, user); err != nil {
		return nil, l.refuse(err)
	}
	if !a.trusted(time.Now()) && a.confirm(ctx) != nil {
		return nil, errUnconfirmed
	}
	l.who, l.Verifier = a.user(user)
	return l, nil
}

// user returns a user and its verifier, or nil and a decoy.
func (a *Authorizer) user(name string) (*identity, secret.Verifier) {
	a.mu.Lock()
	a.syncLocked()
	id, key := a.stored[userKey(name)], a.decoyKey
	a.mu.Unlock()
	decoy := secret.Decoy(key, name) // for every user, so that both cases take as long
	if id == nil || id.verifier.Check() != nil {
		return nil, decoy
	}
	return id, id.verifier
}

// Finish ends the login; matched says whether the client knew the password. Whether the token is
// valid shows only when the proof is used. Errors: api.ErrUnauthenticated, *ThrottledError, api.ErrUnavailable.
func (l *PasswordLogin) Finish(ctx context.Context, matched bool) (*PasswordProof, error) {
	matched = matched && l.who != nil
	if err := l.limit().record(l.peer, l.user, matched); err != nil {
		return nil, l.refuse(err)
	}
	if !matched {
		return nil, l.refuseWrong(ctx, l.inRotation)
	}
	return &PasswordProof{userKey(l.user), l.Verifier}, nil
}

// FinishWith is Finish for a client that has sent the password itself.
func (l *PasswordLogin) FinishWith(ctx context.Context, password string) (*PasswordProof, error) {
	guess := l.guessKey(password)
	if !l.a.guesses.has(guess) && l.Verifier.Matches(password) && l.who != nil {
		return l.Finish(ctx, true)
	}
	repeated, err := l.a.guesses.count(guess, l)
	if err != nil {
		return nil, l.refuse(err)
	}
	return nil, l.refuseWrong(ctx, l.inRotation || repeated)
}

// refuseWrong ends a login with a wrong password. delayed is for the failures that the usual limit does not slow down.
func (l *PasswordLogin) refuseWrong(ctx context.Context, delayed bool) error {
	if delayed {
		_ = retry.Sleep(ctx, refusalDelay) // the answer is the same if the connection ends
	}
	// The password may just have been set at another node. Clients give up after a refusal.
	_ = l.a.confirm(ctx) // without it, the refusal rests on tokens that were confirmed at the beginning
	if now, _ := l.a.user(l.user); now != l.who {
		return fmt.Errorf("%w: the users changed during the login; try again", api.ErrUnavailable)
	}
	return l.refuse(errWrongPassword)
}

// refuse audits a failed login. It leaves out an unknown user's name, which may be a misplaced password.
func (l *PasswordLogin) refuse(err error) error {
	line := auditLine{Who: unknown.name, Credential: unknown.kind, Action: l.action, Peer: l.peer, Result: "denied", Error: err.Error()}
	if l.who != nil {
		line.Request = map[string]any{"user": l.user}
	}
	l.a.audit.write(line)
	l.a.metrics.failures.WithLabelValues(byPassword).Inc()
	return err
}

// proven finds the user of a proof.
func (a *Authorizer) proven(ctx context.Context, p *PasswordProof) (*identity, error) {
	return a.findBy(ctx, func() (*identity, error) {
		if id := a.stored[p.key]; id != nil && id.verifier == p.verifier {
			return id, nil
		}
		return nil, errOldPassword
	})
}
