package fsm

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTokenLinkKeys(t *testing.T) {
	fill := func(s string) string { return strings.Repeat(s, 32) }
	app := Token{Name: "app", Hash: fill("h"), LinkKey: fill("k"), Allow: "read:a"}
	var below *LevelError
	require.ErrorAs(t, newRecovering(t, LevelLinks-1).Proposable(NewCreateToken(app)), &below)

	r := newRecovering(t, LevelLinks)
	r.do(NewCreateToken(app))
	r.do(NewCreateToken(app))
	r.do(NewSetToken(Token{Name: "app", Allow: "read:b"}))
	require.Equal(t, app.LinkKey, r.Tokens()[0].LinkKey)
	for why, x := range map[string]Token{
		`is that of token "app"`: {Name: "x", Hash: fill("x"), LinkKey: app.LinkKey},
		"has 3 bytes":            {Name: "x", Hash: fill("x"), LinkKey: "key"},
		"a token with a secret":  {Name: "x", LinkKey: fill("x")},
	} {
		result, err := r.Apply(r.AppliedIndex()+1, NewCreateToken(x))
		require.NoError(t, err)
		require.ErrorContains(t, result.Err, why)
	}

	snapshot := snapshotOf(t, r.State)
	golden, err := os.ReadFile("testdata/token_links.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	restored, err := Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)
	require.Equal(t, r.Tokens(), restored.Tokens())
}
