package fsm

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func TestTokenLogins(t *testing.T) {
	r := newRecovering(t, LevelLogins)
	refused := func(c *fsmpb.Command, why string) {
		t.Helper()
		result, err := r.Apply(r.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.ErrorContains(t, result.Err, why)
	}
	r.do(NewCreateToken(Token{Name: "named", Allow: "read:a"}))
	r.do(NewCreateToken(Token{Name: "subject", Subject: "orders", Allow: "read:a"}))
	r.do(NewCreateToken(Token{Name: "user", User: "Zoë", Verifier: "v1", DecoyKey: "first", Allow: "read:a"}))
	refused(NewCreateToken(Token{Name: "x", Subject: "orders"}), `is that of token "subject"`)
	refused(NewCreateToken(Token{Name: "orders"}), `is that of token "subject"`)
	refused(NewCreateToken(Token{Name: "x", Subject: "named"}), `is that of token "named"`)
	refused(NewCreateToken(Token{Name: "x", User: "Zoë", Verifier: "v"}), `is that of token "user"`)
	refused(NewCreateToken(Token{Name: "x", User: "a\nb", Verifier: "v"}), "control characters")
	refused(NewCreateToken(Token{Name: "x", User: "a"}), "only one of")
	refused(NewSetToken(Token{Name: "subject", Verifier: "v"}), "only one of")

	change := NewSetToken(Token{Name: "user", Verifier: "v2", Allow: "read:b", Expires: 9, AppendBytesPerSec: 8, LogsMax: 7})
	r.do(change)
	refused(change, "stale")
	require.Equal(t, Token{
		Name: "user", User: "Zoë", Verifier: "v2", DecoyKey: "first", Allow: "read:b", Expires: 9, AppendBytesPerSec: 8, LogsMax: 7, Changes: 1,
	}, *r.Tokens()[2])
	r.do(NewRevokeToken("user"))
	refused(NewSetToken(Token{Name: "user", Verifier: "v", Changes: 1}), "revoked")
	r.do(NewCreateToken(Token{Name: "user", User: "Zoë", Verifier: "v3", DecoyKey: "second", Allow: "read:a"}))
	refused(change, "stale")
	require.Equal(t, "first", r.Tokens()[2].DecoyKey)

	snapshot := snapshotOf(t, r.State)
	golden, err := os.ReadFile("testdata/token_logins.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	restored, err := Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)
	require.Equal(t, r.Tokens(), restored.Tokens())
}

func TestTokensCountNoChangesBelowTheLevelOfLogins(t *testing.T) {
	r := newRecovering(t, LevelLogins-1)
	r.do(NewCreateToken(Token{Name: "a"}))
	r.do(NewRevokeToken("a"))
	r.do(NewCreateToken(Token{Name: "a"}))
	require.Zero(t, r.Tokens()[0].Changes, "an older node would not know the field")
}

func TestLargestLoginsFitIntoARecord(t *testing.T) {
	for _, x := range []Token{
		{Subject: longestText(tokenSubjectBytesMax)},
		{Claim: longestText(tokenClaimBytesMax)},
		{User: longestText(tokenUserBytesMax), Verifier: longestText(tokenVerifierBytesMax), DecoyKey: longestText(tokenDecoyKeyBytesMax)},
	} {
		x.Name, x.Allow = longestText(NameBytesMax), longestText(tokenAllowBytesMax)
		x.Created, x.Expires = -1, -1
		x.AppendBytesPerSec, x.LogsMax = anyNumber, anyNumber
		x.Changes = anyNumber
		x.State = TokenRevoked
		_, err := Restore(bytes.NewReader(framed(t, &fsmpb.Record{Record: &fsmpb.Record_Token{Token: x.proto()}})), nil)
		require.ErrorIs(t, err, errOrder, "the record was not even read")
	}
}
