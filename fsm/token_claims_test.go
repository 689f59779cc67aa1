package fsm

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTokenClaims(t *testing.T) {
	r := newRecovering(t, LevelLogins)
	r.do(NewCreateToken(Token{Name: "team", Claim: "groups=Order Team", Allow: "read:a"}))
	r.do(NewCreateToken(Token{Name: "web", Subject: "team", Allow: "read:b"})) // a token with a claim stands for no certificate
	for why, x := range map[string]Token{
		`is that of token "team"`: {Name: "x", Claim: "groups=Order Team"},
		"and also a secret":       {Name: "x", Claim: "a=b", Subject: "c"},
		"the limit is 512":        {Name: "x", Claim: longestText(tokenClaimBytesMax + 1)},
	} {
		result, err := r.Apply(r.AppliedIndex()+1, NewCreateToken(x))
		require.NoError(t, err)
		require.ErrorContains(t, result.Err, why)
	}

	snapshot := snapshotOf(t, r.State)
	golden, err := os.ReadFile("testdata/token_claims.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	restored, err := Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)
	require.Equal(t, r.Tokens(), restored.Tokens())
}
