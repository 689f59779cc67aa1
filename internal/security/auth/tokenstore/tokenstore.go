// Package tokenstore keeps tokens in the cluster's metadata. It serves the calls that manage
// them, and shows the metadata to package auth.
package tokenstore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	grantsMax = 64 // each batch is compared with all grants of its token
	// pageMax keeps a page of the largest tokens within one message.
	pageMax = 250
	// leaderTimeout bounds the wait for a leader.
	leaderTimeout = 10 * time.Second
)

var namePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._@:/-]{0,254}$`)

// Member is the replicated metadata. The contracts are those of cluster.Member.
type Member interface {
	View(func(*fsm.State))
	Propose(ctx context.Context, c *fsmpb.Command) (fsm.Result, error)
	Confirm(ctx context.Context) error
	Following() metalog.Progress
}

// Store implements logservice.Tokens and auth.Metadata.
type Store struct {
	member Member
	seen   []*fsm.Token // by Tokens
}

// New returns the store in a member's metadata.
func New(m Member) *Store { return &Store{member: m} }

// Tokens implements auth.Metadata.
func (s *Store) Tokens() (all []auth.Token, changed bool) {
	var now []*fsm.Token
	var readHasCursor bool // the raise of the level also makes a new slice of tokens
	s.member.View(func(st *fsm.State) {
		now = st.Tokens()
		readHasCursor = st.Cluster().Feature < fsm.LevelCursorPermission
	})
	if len(now) == len(s.seen) && (len(now) == 0 || &now[0] == &s.seen[0]) {
		return nil, false
	}
	s.seen = now
	for _, t := range now {
		token := tokenOf(t)
		if readHasCursor {
			token.Allow = strings.Fields(fsm.WithCursorPermission(t.Allow))
		}
		all = append(all, auth.Token{Token: token, Hash: t.Hash, LinkKey: t.LinkKey, Verifier: secret.Verifier(t.Verifier), DecoyKey: t.DecoyKey})
	}
	return all, true
}

// ClusterID implements auth.Metadata.
func (s *Store) ClusterID() (id string) {
	s.member.View(func(st *fsm.State) { id = st.Cluster().ID.String() })
	return id
}

// LogName implements auth.Metadata.
func (s *Store) LogName(id fragment.LogID) (name string, deleted bool) {
	s.member.View(func(st *fsm.State) {
		if l, ok := st.Log(id); ok {
			name = l.Name
		} else {
			deleted = id != 0 && id <= st.HighestLog()
		}
	})
	return name, deleted
}

// SnapshotLogs tells package auth which logs the data log of a snapshot belongs to.
func (s *Store) SnapshotLogs(data fragment.LogID) (names []string, committed bool) {
	s.member.View(func(st *fsm.State) {
		for l := range st.SnapshotUsers(data) {
			names = append(names, l.Name)
		}
		committed = len(names) > 0
		l, ok := st.Log(data)
		if committed || !ok {
			return
		}
		id, _ := fsm.SnapshotOwner(l.Name)
		if owner, ok := st.Log(id); ok {
			names = append(names, owner.Name)
		}
	})
	return names, committed
}

// Confirm implements auth.Metadata.
func (s *Store) Confirm(ctx context.Context) error { return s.member.Confirm(ctx) }

// Confirmed tells package auth when a read-only member's metadata were last confirmed. It is zero for any other member.
func (s *Store) Confirmed() time.Time { return s.member.Following().Confirmed }

// CreateToken implements logservice.Tokens.
func (s *Store) CreateToken(ctx context.Context, name string, secretHash, linkKey []byte, c api.TokenConfig) (api.Token, error) {
	switch {
	case c.Certificate != "" || c.User != "" || c.Password != "" || c.Claim != "":
		return api.Token{}, fmt.Errorf("%w: a token with a subject, a claim or a user needs CreateLogin", api.ErrInvalid)
	case c.ClientCertificate && len(secretHash) != 0, !c.ClientCertificate && len(secretHash) != sha256.Size:
		return api.Token{}, fmt.Errorf("%w: a token has either the SHA-256 of a secret or a client certificate", api.ErrInvalid)
	}
	t := fsm.Token{Name: name, Hash: string(secretHash), LinkKey: string(linkKey)}
	created, err := s.create(ctx, t, c)
	if t.LinkKey != "" && errs.Has[*api.LevelError](err) { // clients always send a key, and the token is of use without it
		t.LinkKey = ""
		return s.create(ctx, t, c)
	}
	return created, err
}

// create stores a token that has its name and its credential, with the grants and limits of c.
func (s *Store) create(ctx context.Context, t fsm.Token, c api.TokenConfig) (api.Token, error) {
	if err := checkName(t.Name); err != nil {
		return api.Token{}, err
	}
	switch {
	case t.Name == "root":
		return api.Token{}, fmt.Errorf("%w: the name root is kept for the root token", api.ErrInvalid)
	case len(c.Allow) == 0:
		return api.Token{}, fmt.Errorf("%w: a token needs at least one grant, for example read,append:orders/*", api.ErrInvalid)
	case c.Lifetime < 0:
		return api.Token{}, fmt.Errorf("%w: the lifetime %v is negative; 0 means for ever", api.ErrInvalid, c.Lifetime)
	}
	grants, err := parseGrants(c.Allow)
	if err != nil {
		return api.Token{}, err
	}
	now := time.Now()
	t.Allow = joinGrants(grants)
	t.Created = fragment.Micros(now.UnixMicro())
	t.Expires = expiryOf(now, c.Lifetime)
	t.AppendBytesPerSec = c.AppendBytesPerSec
	t.LogsMax = c.LogsMax
	level := levelOf(grants)
	if t.LinkKey != "" {
		level = max(level, fsm.LevelLinks)
	}
	if err := s.propose(ctx, t.Name, fsm.NewCreateToken(t), level); err != nil {
		return api.Token{}, err
	}
	// A token that takes the name of a revoked one continues its versions.
	if stored, ok := s.find(t.Name); ok && stored.Created == t.Created {
		t = stored
	}
	return s.describe(&t), nil
}

// levelOf returns the feature level at which all nodes know the grants. An older node would ignore a grant as a whole.
// A node also gets calls about tokens while it waits for the migration.
func levelOf(grants []auth.Grant) uint64 {
	level := fsm.LevelServed
	for _, g := range grants {
		if g.AboutCursors() {
			level = max(level, fsm.LevelCursorPermission)
		}
		level = max(level, fsm.NameLevel(g.Scope()))
	}
	return level
}

// ListTokens implements logservice.Tokens.
func (s *Store) ListTokens(ctx context.Context, after string) (page []api.Token, err error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	if err := s.member.Confirm(ctx); err != nil {
		return nil, fmt.Errorf("%w: ask the leader for the tokens: %w", api.ErrUnavailable, err)
	}
	s.member.View(func(st *fsm.State) {
		for _, t := range st.Tokens() {
			if t.Name > after && len(page) < pageMax {
				token := tokenOf(t)
				token.Logs = st.LogsCreatedBy(t.Name)
				page = append(page, token)
			}
		}
	})
	return page, nil
}

// RevokeToken implements logservice.Tokens.
func (s *Store) RevokeToken(ctx context.Context, name string) error {
	if name == "root" {
		return fmt.Errorf("%w: the root token is not stored: replace it in the root token file of every node", api.ErrInvalid)
	}
	return s.propose(ctx, name, fsm.NewRevokeToken(name), anyLevel)
}

// ResumeToken implements logservice.Tokens.
func (s *Store) ResumeToken(ctx context.Context, name string) error {
	return s.propose(ctx, name, fsm.NewResumeToken(name), anyLevel)
}

func checkName(name string) error {
	switch {
	case secret.Redact(name) != name:
		return fmt.Errorf("%w: that is a token's secret; give its name", api.ErrInvalid)
	case !namePattern.MatchString(name):
		return fmt.Errorf("%w: token name %.300q: want 1 to 255 letters, digits and ._@:/-, beginning with a letter or a digit", api.ErrInvalid, name)
	}
	return nil
}

// anyLevel is the feature level of a command that stores no grants.
const anyLevel = 0

// propose commits a command about a token, if the cluster has a feature level.
func (s *Store) propose(ctx context.Context, name string, c *fsmpb.Command, level uint64) error {
	if err := checkName(name); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	// The feature level may just have been raised through another node.
	err := s.member.Confirm(ctx)
	if err == nil {
		s.member.View(func(st *fsm.State) { err = st.Require(level) })
	}
	if err == nil {
		_, err = s.member.Propose(ctx, c)
	}
	if e, ok := errors.AsType[*fsm.LevelError](err); ok {
		return &api.LevelError{Need: e.Need, Have: e.Have}
	}
	if e, ok := errors.AsType[*fsm.QuotaError](err); ok {
		return (*api.LimitError)(e)
	}
	if e, ok := errors.AsType[*fsm.InvalidError](err); ok {
		return fmt.Errorf("%w: %w", api.ErrInvalid, e)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, cluster.ErrReadOnly):
		return api.ErrReadOnly
	case errors.Is(err, cluster.ErrUncertain):
		return fmt.Errorf("%w: token %q: %w", api.ErrUncertain, name, err)
	case errors.Is(err, fsm.ErrNotFound):
		return fmt.Errorf("token %q: %w", name, api.ErrNotFound)
	case errors.Is(err, fsm.ErrExists):
		return existsError(name)
	}
	return fmt.Errorf("%w: token %q: %w", api.ErrUnavailable, name, err)
}

// existsError is api.ErrExists without its text, which speaks of a log.
type existsError string

func (e existsError) Error() string {
	return fmt.Sprintf("token %q exists: revoke it first, or take another name", string(e))
}

func (existsError) Unwrap() error { return api.ErrExists }

func tokenOf(t *fsm.Token) api.Token {
	token := api.Token{
		Name: t.Name, Allow: strings.Fields(t.Allow), ClientCertificate: t.Hash+t.User+t.Claim == "", State: api.TokenState(t.State.String()),
		Created: time.UnixMicro(int64(t.Created)).UTC(), AppendBytesPerSec: t.AppendBytesPerSec, LogsMax: t.LogsMax,
		Certificate: t.Subject, User: t.User, Claim: t.Claim, Version: versionOf(t),
	}
	if t.Expires != 0 {
		token.Expires = time.UnixMicro(int64(t.Expires)).UTC()
		if t.State != fsm.TokenRevoked && !time.Now().Before(token.Expires) {
			token.State = api.TokenExpired
		}
	}
	return token
}
