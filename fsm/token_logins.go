package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// LevelLogins is the feature level at which tokens can be changed, and can have a certificate's
// subject, a claim of OIDC tokens, or a user name and a password.
const LevelLogins uint64 = 6

// These limits are part of the replicated function. A token has a subject, a claim or the others,
// and fits into recordBytesMax with them.
const (
	tokenSubjectBytesMax  = 512
	tokenClaimBytesMax    = 512
	tokenUserBytesMax     = 255
	tokenVerifierBytesMax = 256
	tokenDecoyKeyBytesMax = 32
)

// NewSetToken gives the token of t's name the Allow, Expires, AppendBytesPerSec, LogsMax and
// Verifier of t, if its Changes are still those of t. Refused with *NotFoundError, *StaleError,
// *InvalidError.
func NewSetToken(t Token) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_SetToken{SetToken: &fsmpb.SetToken{
		Name: t.Name, Changes: t.Changes, Allow: t.Allow, ExpiresMicros: int64(t.Expires),
		AppendBytesPerSec: t.AppendBytesPerSec, LogsMax: t.LogsMax, Verifier: []byte(t.Verifier),
	}}}
}

func (s *State) setToken(c *fsmpb.SetToken) error {
	i, ok := findToken(s.tokens, c.GetName())
	if !ok {
		return &NotFoundError{What: "token", Key: fmt.Sprintf("%.300q", c.GetName())}
	}
	next := *s.tokens[i]
	switch {
	case next.State == TokenRevoked:
		return revokedError(next.Name)
	case next.Changes != c.GetChanges():
		return &StaleError{What: "changes", Of: fmt.Sprintf("token %q", next.Name), Have: next.Changes, Want: c.GetChanges()}
	}
	next.Changes++
	next.Allow = c.GetAllow()
	next.Expires = fragment.Micros(c.GetExpiresMicros())
	next.AppendBytesPerSec = c.GetAppendBytesPerSec()
	next.LogsMax = c.GetLogsMax()
	next.Verifier = string(c.GetVerifier())
	if err := next.checkAtLevel(s.cluster.Feature); err != nil {
		return err
	}
	s.tokens = slices.Clone(s.tokens)
	s.tokens[i] = &next
	return nil
}

func revokedError(name string) error {
	return &InvalidError{Field: "token", Reason: fmt.Sprintf("%q is revoked, which is final: create a new one", name)}
}

// certificateName returns the name by which a token matches certificates; empty if it matches none.
func (t *Token) certificateName() string {
	if t.Hash != "" || t.User != "" || t.Claim != "" {
		return ""
	}
	return cmp.Or(t.Subject, t.Name)
}

// admitLogin refuses a new token whose subject, user or claim another token has, and gives it what it
// inherits from the other tokens.
func (s *State) admitLogin(t *Token) error {
	t.Changes = 0
	for _, x := range s.tokens {
		if t.User != "" && x.User != "" {
			t.DecoyKey = x.DecoyKey
		}
		switch {
		case x.Name == t.Name && s.cluster.Feature >= LevelLogins:
			t.Changes = x.Changes + 1 // so that a change that was meant for x is refused
		case x.State == TokenRevoked:
		case t.User != "" && t.User == x.User:
			return &InvalidError{Field: "user", Reason: fmt.Sprintf("%q is that of token %q: change or revoke that token", t.User, x.Name)}
		case t.Claim != "" && t.Claim == x.Claim:
			return &InvalidError{Field: "claim", Reason: fmt.Sprintf("%q is that of token %q: change or revoke that token", t.Claim, x.Name)}
		case t.certificateName() != "" && t.certificateName() == x.certificateName():
			return &InvalidError{Field: "certificate", Reason: fmt.Sprintf("%q is that of token %q: change or revoke that token", t.certificateName(), x.Name)}
		}
	}
	return nil
}

func (t *Token) checkLogin() error {
	switch {
	case t.Subject != "" && t.User != "", t.Hash != "" && t.Subject+t.User != "":
		return &InvalidError{Field: "token", Reason: "has more than one of a secret, a certificate and a user"}
	case t.Claim != "" && t.Hash+t.Subject+t.User != "":
		return &InvalidError{Field: "token", Reason: "has a claim, and also a secret, a certificate or a user"}
	case (t.User == "") != (t.Verifier == ""), t.User == "" && t.DecoyKey != "":
		return &InvalidError{Field: "token", Reason: "has only one of a user and a password"}
	case len(t.Verifier) > tokenVerifierBytesMax, len(t.DecoyKey) > tokenDecoyKeyBytesMax:
		return &InvalidError{Field: "verifier", Reason: "is too long"}
	}
	return cmp.Or(
		checkLoginName("certificate", t.Subject, tokenSubjectBytesMax),
		checkLoginName("user", t.User, tokenUserBytesMax),
		checkLoginName("claim", t.Claim, tokenClaimBytesMax))
}

// checkLoginName allows any UTF-8 without control characters. Their set is the same in all versions of Unicode.
func checkLoginName(field, name string, bytesMax int) error {
	switch {
	case len(name) > bytesMax:
		return &InvalidError{Field: field, Reason: fmt.Sprintf("has %d bytes, the limit is %d", len(name), bytesMax)}
	case strings.ContainsRune(name, utf8.RuneError), strings.ContainsFunc(name, unicode.IsControl):
		return &InvalidError{Field: field, Reason: fmt.Sprintf("is %q, want UTF-8 without control characters", name)}
	}
	return nil
}
