package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// Like those in limits.go, these limits are part of the replicated function.
const (
	TokensMax      = 10_000 // of a cluster
	tokenHashBytes = 32
	linkKeyBytes   = 32

	// A token must fit into recordBytesMax. From level 9 on, there is space for the permission cursor in 64 grants.
	tokenAllowBytesMaxBelow9 = 3 << 10
	tokenAllowBytesMax       = tokenAllowBytesMaxBelow9 + 512
)

// LevelLinks is the feature level from which a token can have a LinkKey.
const LevelLinks uint64 = 9

// TokenState says whether a token is valid, apart from its expiry.
type TokenState uint32

// The states of a token.
const (
	TokenActive TokenState = iota
	// TokenSuspended is the state after a restore or a recovery. The metadata may then
	// lack a revocation, so no token counts until an admin resumes it.
	TokenSuspended
	// TokenRevoked is final. The record stays so that errors can name the cause, until
	// its name or its space is needed.
	TokenRevoked
)

func (s TokenState) String() string {
	if s > TokenRevoked {
		return fmt.Sprintf("state %d", uint32(s))
	}
	return [...]string{"active", "suspended", "revoked"}[s]
}

// Token is a credential with its permissions and quotas.
type Token struct {
	Name string
	// Hash is the SHA-256 of the secret, as raw bytes. Without it, a Subject, a User and a Claim, the
	// token stands for the client certificates of its name.
	Hash string
	// Allow has the grants, separated by spaces. Only the raise to LevelCursorPermission interprets them.
	Allow             string
	Created, Expires  fragment.Micros // Expires 0: never
	AppendBytesPerSec uint64          // 0: no limit
	LogsMax           uint64          // 0: no limit
	State             TokenState

	// Changes grows with each change, and when a new token takes the name of a revoked one.
	Changes uint64
	// Subject is a common name, DNS name or URI of the client certificates that the token stands for.
	Subject string
	// User logs in with the password that Verifier was made of. The state machine does not interpret that.
	User, Verifier string
	// DecoyKey is the secret from which nodes make the salts of unknown users. A token with a User
	// inherits it from the others, so that those salts stay the same.
	DecoyKey string
	// Claim is the NAME=VALUE of the OIDC tokens that the token stands for. The state machine does not interpret it.
	Claim string
	// LinkKey is the Ed25519 public key that verifies the token's signed links, as raw bytes. Only a token with a
	// Hash can have one, and no two tokens have the same.
	LinkKey string
}

// QuotaError refuses a log whose creator has as many as it may, or a token or a snapshot's metadata if the cluster has.
type QuotaError struct {
	What         string
	Limit, Value uint64
}

func (e *QuotaError) Error() string {
	return fmt.Sprintf("%s: %d is over the limit of %d", e.What, e.Value, e.Limit)
}

// Tokens returns all tokens by name, also the revoked. The slice is read-only. A change
// of any token makes a new one.
func (s *State) Tokens() []*Token { return s.tokens }

// LogsCreatedBy counts the existing logs that tokens of that name have created.
func (s *State) LogsCreatedBy(token string) uint64 {
	c, _ := s.created.Get(createdLogs{creator: token})
	return uint64(c.logs)
}

// NewCreateToken adds an active token, or replaces a revoked one of the same name. One with
// the same name and secret is no change. Refused with ErrExists, *InvalidError, *QuotaError.
func NewCreateToken(t Token) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_CreateToken{CreateToken: &fsmpb.CreateToken{Token: t.proto()}}}
}

// NewRevokeToken ends a token for ever. The same again is no change. Refused with *NotFoundError.
func NewRevokeToken(name string) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_RevokeToken{RevokeToken: &fsmpb.RevokeToken{Name: name}}}
}

// NewResumeToken makes a suspended token active. Refused with *NotFoundError, and with
// *InvalidError if it is revoked.
func NewResumeToken(name string) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_ResumeToken{ResumeToken: &fsmpb.ResumeToken{Name: name}}}
}

func findToken(tokens []*Token, name string) (int, bool) {
	return slices.BinarySearchFunc(tokens, name, func(t *Token, name string) int { return strings.Compare(t.Name, name) })
}

func (s *State) createToken(t *Token) error {
	t.State = TokenActive
	if err := t.checkAtLevel(s.cluster.Feature); err != nil {
		return err
	}
	var oldest *Token // of the revoked
	for _, x := range s.tokens {
		sameSecret := t.Hash != "" && x.Hash == t.Hash
		switch {
		case sameSecret && x.Name == t.Name && x.State == TokenActive:
			return nil
		case sameSecret, t.LinkKey != "" && x.LinkKey == t.LinkKey:
			return &InvalidError{Field: "secret", Reason: fmt.Sprintf("is that of token %q", x.Name)}
		case x.State != TokenRevoked && x.Name == t.Name:
			return fmt.Errorf("token %q %w", t.Name, ErrExists)
		case x.State == TokenRevoked && (oldest == nil || x.Created < oldest.Created):
			oldest = x
		}
	}
	if err := s.admitLogin(t); err != nil {
		return err
	}
	tokens := slices.DeleteFunc(slices.Clone(s.tokens), func(x *Token) bool { return x.Name == t.Name })
	if len(tokens) >= TokensMax {
		if oldest == nil {
			return &QuotaError{What: "tokens", Limit: TokensMax, Value: TokensMax + 1}
		}
		tokens = slices.DeleteFunc(tokens, func(x *Token) bool { return x == oldest })
	}
	i, _ := findToken(tokens, t.Name)
	s.tokens = slices.Insert(tokens, i, t)
	return nil
}

func (s *State) setTokenState(name string, state TokenState) error {
	i, ok := findToken(s.tokens, name)
	if !ok {
		return &NotFoundError{What: "token", Key: fmt.Sprintf("%.300q", name)}
	}
	next := *s.tokens[i]
	if next.State == TokenRevoked && state != TokenRevoked {
		return revokedError(name)
	}
	next.State = state
	s.tokens = slices.Clone(s.tokens)
	s.tokens[i] = &next
	return nil
}

func (s *State) suspendTokens() {
	s.tokens = slices.Clone(s.tokens)
	for i, t := range s.tokens {
		next := *t
		next.State = max(t.State, TokenSuspended)
		s.tokens[i] = &next
	}
}

// createdLogs counts the logs of one creator.
type createdLogs struct {
	creator string
	logs    int
}

func (s *State) countCreated(creator string, n int) {
	if creator == "" {
		return
	}
	c, _ := s.created.Delete(createdLogs{creator: creator})
	if c.logs+n > 0 {
		s.created.ReplaceOrInsert(createdLogs{creator, c.logs + n})
	}
}

func (s *State) checkLogQuota(creator string, added uint64) error {
	if creator == "" {
		return nil
	}
	i, ok := findToken(s.tokens, creator)
	if !ok {
		return &NotFoundError{What: "token", Key: fmt.Sprintf("%.300q", creator)}
	}
	if most, have := s.tokens[i].LogsMax, s.LogsCreatedBy(creator); most != 0 && have+added > most {
		return &QuotaError{What: fmt.Sprintf("logs created by token %q (retry after deleting one)", creator), Limit: most, Value: have + added}
	}
	return nil
}

func (t *Token) check() error {
	switch {
	case t.Hash != "" && len(t.Hash) != tokenHashBytes:
		return &InvalidError{Field: "hash", Reason: fmt.Sprintf("has %d bytes, want %d", len(t.Hash), tokenHashBytes)}
	case t.LinkKey != "" && (len(t.LinkKey) != linkKeyBytes || t.Hash == ""):
		return &InvalidError{Field: "link key", Reason: fmt.Sprintf("has %d bytes, want %d and a token with a secret", len(t.LinkKey), linkKeyBytes)}
	case t.State > TokenRevoked:
		return &InvalidError{Field: "token", Reason: "is in " + t.State.String()}
	case t.Name == "":
		return &InvalidError{Field: "token name", Reason: "is empty"}
	}
	return cmp.Or(checkText("token name", t.Name, NameBytesMax, '!'), checkText("allow", t.Allow, tokenAllowBytesMax, ' '), t.checkLogin())
}

func (s *State) checkTokens() error {
	for i, t := range s.tokens {
		if err := t.check(); err != nil {
			return fmt.Errorf("token %.300q: %w", t.Name, err)
		}
		if i > 0 && s.tokens[i-1].Name >= t.Name {
			return fmt.Errorf("token %q: %w", t.Name, errOrder)
		}
	}
	return nil
}

func (t *Token) proto() *fsmpb.Token {
	return &fsmpb.Token{
		Name: t.Name, Hash: []byte(t.Hash), Allow: t.Allow, CreatedMicros: int64(t.Created), ExpiresMicros: int64(t.Expires),
		AppendBytesPerSec: t.AppendBytesPerSec, LogsMax: t.LogsMax, State: uint32(t.State),
		Changes: t.Changes, Subject: t.Subject, User: t.User, Verifier: []byte(t.Verifier), DecoyKey: []byte(t.DecoyKey),
		Claim: t.Claim, LinkKey: []byte(t.LinkKey),
	}
}

func tokenOf(p *fsmpb.Token) *Token {
	return &Token{
		Name: p.GetName(), Hash: string(p.GetHash()), Allow: p.GetAllow(),
		Created: fragment.Micros(p.GetCreatedMicros()), Expires: fragment.Micros(p.GetExpiresMicros()),
		AppendBytesPerSec: p.GetAppendBytesPerSec(), LogsMax: p.GetLogsMax(), State: TokenState(p.GetState()),
		Changes: p.GetChanges(), Subject: p.GetSubject(), User: p.GetUser(), Verifier: string(p.GetVerifier()), DecoyKey: string(p.GetDecoyKey()),
		Claim: p.GetClaim(), LinkKey: string(p.GetLinkKey()),
	}
}
