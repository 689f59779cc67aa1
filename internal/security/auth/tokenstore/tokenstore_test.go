package tokenstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/security/auth/secret"
	"github.com/wpd-io/wpd/wal/api"
)

// member is a cluster without Raft, for one goroutine.
type member struct {
	state   *fsm.State
	failure error  // of every proposal
	rival   func() // runs once, before the next proposal
}

func (m *member) View(f func(*fsm.State))     { f(m.state) }
func (*member) Confirm(context.Context) error { return nil }
func (*member) Following() metalog.Progress   { return metalog.Progress{} }

func (m *member) Propose(_ context.Context, c *fsmpb.Command) (fsm.Result, error) {
	if rival := m.rival; rival != nil {
		m.rival = nil
		rival()
	}
	if m.failure != nil {
		return fsm.Result{}, m.failure
	}
	r, err := m.state.Apply(m.state.AppliedIndex()+1, c)
	return r, errors.Join(err, r.Err)
}

var readOrders = api.TokenConfig{Allow: []string{"read:orders/*"}}

func hashOf(name string) []byte { return []byte(secret.Hash(name)) }

// newStore returns a store with the token "app", which may read orders/*.
func newStore(t *testing.T) (*Store, *member) {
	m := &member{state: fsm.New()}
	_, err := m.Propose(t.Context(), fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	require.NoError(t, err)
	s := New(m)
	_, err = s.CreateToken(t.Context(), "app", hashOf("app"), nil, readOrders)
	require.NoError(t, err)
	return s, m
}

func TestTheAuthorizerLearnsOfEachChangeOnce(t *testing.T) {
	s, _ := newStore(t)
	all, changed := s.Tokens()
	require.True(t, changed)
	require.Len(t, all, 1)
	require.Equal(t, secret.Hash("app"), all[0].Hash)
	require.Equal(t, readOrders.Allow, all[0].Allow)
	_, changed = s.Tokens()
	require.False(t, changed)

	require.NoError(t, s.RevokeToken(t.Context(), "app"))
	all, changed = s.Tokens()
	require.True(t, changed)
	require.Equal(t, api.TokenRevoked, all[0].State)
}

func TestCreateTokenRefusals(t *testing.T) {
	s, _ := newStore(t)
	for says, c := range map[string]struct {
		name   string
		config api.TokenConfig
	}{
		"kept for the root token": {"root", readOrders},
		"a token's secret":        {secret.New(), readOrders},
		"want 1 to 255":           {"-app", readOrders},
		"at least one grant":      {"a", api.TokenConfig{}},
		"write":                   {"a", api.TokenConfig{Allow: []string{"write:a"}}},
		"is negative":             {"a", api.TokenConfig{Allow: readOrders.Allow, Lifetime: -time.Second}},
		"either the SHA-256":      {"a", api.TokenConfig{Allow: readOrders.Allow, ClientCertificate: true}},
	} {
		_, err := s.CreateToken(t.Context(), c.name, hashOf("a"), nil, c.config)
		require.ErrorIs(t, err, api.ErrInvalid, says)
		require.ErrorContains(t, err, says)
	}
	_, err := s.CreateToken(t.Context(), "app", hashOf("a"), nil, readOrders)
	require.ErrorIs(t, err, api.ErrExists)
	_, err = s.CreateToken(t.Context(), "a", hashOf("a"), nil, api.TokenConfig{Allow: slices.Repeat(readOrders.Allow, grantsMax+1)})
	require.ErrorAs(t, err, new(*api.LimitError))
}

func TestALoginHasOneCredential(t *testing.T) {
	verifier := []byte(secret.Decoy("key", "alice"))
	for _, c := range []struct {
		config   api.TokenConfig
		verifier []byte
		refusal  string
	}{
		{config: api.TokenConfig{Certificate: "Order Service"}},
		{config: api.TokenConfig{Certificate: "spiffe://shop/orders"}},
		{config: api.TokenConfig{User: "alice"}, verifier: verifier},
		{refusal: "only one of these"},
		{config: api.TokenConfig{User: "alice"}, refusal: "only one of these"},
		{config: api.TokenConfig{User: "alice", Certificate: "alice"}, verifier: verifier, refusal: "only one of these"},
		{config: api.TokenConfig{User: "alice"}, verifier: verifier[1:], refusal: "verifier has"},
		{config: api.TokenConfig{User: "alice", Password: "pencil"}, refusal: "not the password"},
		{config: api.TokenConfig{Certificate: "wpd://node/n1"}, refusal: "a node's name"},
		{config: api.TokenConfig{Certificate: "CN=Order Service,O=Shop"}, refusal: "distinguished name"},
		{config: api.TokenConfig{Certificate: "subject=O = Shop, CN = orders"}, refusal: "distinguished name"},
	} {
		s, _ := newStore(t)
		c.config.Allow = readOrders.Allow
		_, err := s.CreateLogin(t.Context(), "login", c.verifier, c.config)
		if c.refusal == "" {
			require.NoError(t, err)
			continue
		}
		require.ErrorIs(t, err, api.ErrInvalid, c.refusal)
		require.ErrorContains(t, err, c.refusal)
	}
}

func TestSetTokenKeepsAConcurrentChange(t *testing.T) {
	s, m := newStore(t)
	m.rival = func() {
		_, err := s.SetToken(t.Context(), "app", nil, api.TokenChange{Add: []string{"read:theirs"}})
		require.NoError(t, err)
	}
	token, err := s.SetToken(t.Context(), "app", nil, api.TokenChange{Add: []string{"append:mine"}, Remove: readOrders.Allow})
	require.NoError(t, err)
	require.ElementsMatch(t, []string{"read:theirs", "append:mine"}, token.Allow)
	require.EqualValues(t, 3, token.Version)

	_, err = s.SetToken(t.Context(), "app", nil, api.TokenChange{Allow: readOrders.Allow, IfVersion: 2})
	require.ErrorAs(t, err, new(*api.StaleError))
}

func TestSetTokenRefusals(t *testing.T) {
	s, _ := newStore(t)
	for says, c := range map[string]api.TokenChange{
		"is empty":                  {},
		"needs the token's version": {Allow: []string{"read:a"}},
		"either replaces":           {Allow: []string{"read:a"}, Add: []string{"read:b"}, IfVersion: 1},
		"revoke it instead":         {Remove: readOrders.Allow},
	} {
		_, err := s.SetToken(t.Context(), "app", nil, c)
		require.ErrorIs(t, err, api.ErrInvalid, says)
		require.ErrorContains(t, err, says)
	}
	_, err := s.SetToken(t.Context(), "other", nil, api.TokenChange{Add: []string{"read:a"}})
	require.ErrorIs(t, err, api.ErrNotFound)
}

func TestListTokensInPages(t *testing.T) {
	s, _ := newStore(t)
	for i := range pageMax {
		name := fmt.Sprintf("t%03d", i)
		_, err := s.CreateToken(t.Context(), name, hashOf(name), nil, readOrders)
		require.NoError(t, err)
	}
	first, err := s.ListTokens(t.Context(), "")
	require.NoError(t, err)
	require.Len(t, first, pageMax)
	rest, err := s.ListTokens(t.Context(), first[pageMax-1].Name)
	require.NoError(t, err)
	require.Len(t, rest, 1)
	require.Equal(t, fmt.Sprintf("t%03d", pageMax-1), rest[0].Name)
}

func TestAFailedProposalSaysWhetherItMayApply(t *testing.T) {
	s, m := newStore(t)
	for failure, want := range map[error]error{
		cluster.ErrUncertain:     api.ErrUncertain,
		cluster.ErrReadOnly:      api.ErrReadOnly,
		context.DeadlineExceeded: api.ErrUnavailable,
	} {
		m.failure = failure
		require.ErrorIs(t, s.RevokeToken(t.Context(), "app"), want)
	}
}
