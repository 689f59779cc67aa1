package tokenstore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
)

var errPlainPassword = fmt.Errorf("%w: give the password's verifier, not the password", api.ErrInvalid)

// distinguishedName matches a certificate's whole subject, as Kafka and OpenSSL print it.
var distinguishedName = regexp.MustCompile(`(?i)^(User:|subject=)?[/ ]*(CN|O|OU|C|L|ST|DC|UID|EMAILADDRESS) ?=|^[^:]*, ?CN ?=`)

// CreateLogin implements logservice.Tokens.
func (s *Store) CreateLogin(ctx context.Context, name string, verifier []byte, c api.TokenConfig) (api.Token, error) {
	t := fsm.Token{Name: name, Subject: c.Certificate, User: c.User, Verifier: string(verifier), Claim: c.Claim}
	logins := slices.DeleteFunc([]string{c.Certificate, c.User, c.Claim}, func(s string) bool { return s == "" })
	switch names := c.Certificate + c.User + c.Claim; {
	case c.Password != "":
		return api.Token{}, errPlainPassword
	case c.ClientCertificate, len(logins) != 1, (c.User == "") != (len(verifier) == 0):
		return api.Token{}, fmt.Errorf("%w: a token has only one of these: a secret, the client certificates of its name, a certificate's subject, a claim, or a user with a password", api.ErrInvalid)
	case secret.Redact(names) != names:
		return api.Token{}, fmt.Errorf("%w: that is a token's secret; give a subject, a claim or a user name", api.ErrInvalid)
	case strings.HasPrefix(c.Certificate, "wpd://node/"):
		return api.Token{}, fmt.Errorf("%w: %.300q is a node's name, and a node may do everything; give a client's", api.ErrInvalid, c.Certificate)
	case distinguishedName.MatchString(c.Certificate):
		return api.Token{}, fmt.Errorf("%w: %.300q is a distinguished name, and would match no certificate; give only the common name, "+
			"such as \"Order Service\" for CN=Order Service,O=Shop, or a DNS name or a URI", api.ErrInvalid, c.Certificate)
	case c.Claim != "":
		if err := auth.CheckClaim(c.Claim); err != nil {
			return api.Token{}, err
		}
	case c.User != "":
		if err := secret.Verifier(verifier).Check(); err != nil {
			return api.Token{}, fmt.Errorf("%w: %w", api.ErrInvalid, err)
		}
		t.DecoyKey = rand.Text()
	}
	return s.create(ctx, t, c)
}

// SetToken implements logservice.Tokens. It applies the change to the token as it is, and does that again if
// another change came first.
func (s *Store) SetToken(ctx context.Context, name string, verifier []byte, c api.TokenChange) (api.Token, error) {
	if err := checkChange(name, verifier, c); err != nil {
		return api.Token{}, err
	}
	given, _ := parseGrants(slices.Concat(c.Allow, c.Add)) // change reports a bad grant
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	for {
		if err := s.member.Confirm(ctx); err != nil {
			return api.Token{}, fmt.Errorf("%w: ask the leader for the token: %w", api.ErrUnavailable, err)
		}
		t, ok := s.find(name)
		if !ok {
			return api.Token{}, fmt.Errorf("token %q: %w", name, api.ErrNotFound)
		}
		if err := change(&t, verifier, c); err != nil {
			return api.Token{}, err
		}
		err := s.propose(ctx, name, fsm.NewSetToken(t), levelOf(given))
		if errors.As(err, new(*fsm.StaleError)) {
			continue
		}
		if err != nil {
			return api.Token{}, err
		}
		t.Changes++
		return s.describe(&t), nil
	}
}

func checkChange(name string, verifier []byte, c api.TokenChange) error {
	edits := len(c.Add) + len(c.Remove)
	switch {
	case name == "root":
		return fmt.Errorf("%w: the root token is not stored, and may always do everything", api.ErrInvalid)
	case c.Password != "":
		return errPlainPassword
	case edits+len(c.Allow)+len(verifier) == 0 && c.Lifetime == nil && c.AppendBytesPerSec == nil && c.LogsMax == nil:
		return fmt.Errorf("%w: the change of a token is empty", api.ErrInvalid)
	case len(c.Allow) > 0 && edits > 0:
		return fmt.Errorf("%w: a change either replaces the grants, or adds and removes some", api.ErrInvalid)
	case len(c.Allow) > 0 && c.IfVersion == 0:
		return fmt.Errorf("%w: replacing all grants needs the token's version, so that it undoes no other change", api.ErrInvalid)
	case c.Lifetime != nil && *c.Lifetime < 0:
		return fmt.Errorf("%w: the lifetime %v is negative; 0 means for ever", api.ErrInvalid, *c.Lifetime)
	}
	if len(verifier) > 0 {
		if err := secret.Verifier(verifier).Check(); err != nil {
			return fmt.Errorf("%w: %w", api.ErrInvalid, err)
		}
	}
	return checkName(name)
}

func change(t *fsm.Token, verifier []byte, c api.TokenChange) error {
	switch {
	case c.IfVersion != 0 && c.IfVersion != versionOf(t):
		return &api.StaleError{What: fmt.Sprintf("the version of token %q", t.Name), Have: c.IfVersion, Want: versionOf(t)}
	case len(verifier) > 0 && t.User == "":
		return fmt.Errorf("%w: token %q has no user, and so no password", api.ErrInvalid, t.Name)
	case len(verifier) > 0:
		t.Verifier = string(verifier)
	}
	if c.Lifetime != nil {
		t.Expires = expiryOf(time.Now(), *c.Lifetime)
	}
	if c.AppendBytesPerSec != nil {
		t.AppendBytesPerSec = *c.AppendBytesPerSec
	}
	if c.LogsMax != nil {
		t.LogsMax = *c.LogsMax
	}
	grants, err := changeGrants(strings.Fields(t.Allow), c)
	t.Allow = joinGrants(grants)
	return err
}

func changeGrants(have []string, c api.TokenChange) ([]auth.Grant, error) {
	if len(c.Allow) > 0 {
		return parseGrants(c.Allow)
	}
	grants, errHave := parseGrants(have)
	removed, errRemoved := parseGrants(c.Remove)
	added, errAdded := parseGrants(c.Add)
	err := errors.Join(errHave, errRemoved, errAdded)
	if err != nil {
		return nil, err
	}
	for _, g := range removed {
		if grants, err = auth.RemoveGrant(grants, g); err != nil {
			return nil, err
		}
	}
	for _, g := range added {
		grants = auth.AddGrant(grants, g)
	}
	if len(grants) == 0 {
		return nil, fmt.Errorf("%w: that would leave the token without a grant; revoke it instead", api.ErrInvalid)
	}
	return grants, checkGrantCount(len(grants))
}

func checkGrantCount(n int) error {
	if n > grantsMax {
		return &api.LimitError{What: "grants of a token", Limit: grantsMax, Value: uint64(n)}
	}
	return nil
}

func parseGrants(texts []string) ([]auth.Grant, error) {
	if err := checkGrantCount(len(texts)); err != nil {
		return nil, err
	}
	grants := make([]auth.Grant, len(texts))
	for i, text := range texts {
		var err error
		if grants[i], err = auth.ParseGrant(text); err != nil {
			return nil, err
		}
	}
	return grants, nil
}

func joinGrants(grants []auth.Grant) string {
	texts := make([]string, len(grants))
	for i, g := range grants {
		texts[i] = g.String()
	}
	return strings.Join(texts, " ")
}

func expiryOf(now time.Time, lifetime time.Duration) fragment.Micros {
	if lifetime == 0 {
		return 0
	}
	return fragment.Micros(now.Add(lifetime).UnixMicro())
}

// versionOf begins at 1, because 0 stands for "any" in a change.
func versionOf(t *fsm.Token) uint64 { return t.Changes + 1 }

// find returns a copy of a token.
func (s *Store) find(name string) (found fsm.Token, ok bool) {
	s.member.View(func(st *fsm.State) {
		for _, t := range st.Tokens() {
			if t.Name == name {
				found, ok = *t, true
			}
		}
	})
	return found, ok
}

// describe is tokenOf with the count of the token's logs.
func (s *Store) describe(t *fsm.Token) api.Token {
	token := tokenOf(t)
	s.member.View(func(st *fsm.State) { token.Logs = st.LogsCreatedBy(t.Name) })
	return token
}
