package secret

import (
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckPassword(t *testing.T) {
	for _, password := range []string{"x", " two\twords ", "pässword", "❤\ufe0f", strings.Repeat("x", PasswordBytesMax)} {
		require.NoError(t, CheckPassword(password), "%q", password)
	}
	for password, want := range map[string]string{
		"":              "is empty",
		"hunter\n":      "line break",
		"hunter\x00":    "zero byte",
		" wpd_hunter":   "marks the secret of a token",
		"hunter\xe4":    "not in UTF-8",
		"\ufeffhunter":  "U+FEFF at position 1",
		"ähunter\u200d": "U+200D at position 8",
		"hunter" + strings.Repeat("x", PasswordBytesMax-5): "longer than 1024 bytes",
	} {
		_, err := NewVerifier(password)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "hunter")
	}
}

// The keys were computed with Python's hashlib, by the formulas of RFC 5802.
func TestAStoredVerifierMatches(t *testing.T) {
	keys, err := hex.DecodeString("9d0a5b67bed6b9db6ab9f3f08a41d7191b7a836409e339ecf1b64bc36ef70d13" +
		"8e7d9a9963f5ab587e8e08f2d184ced784bafc5d36495eed6a2a4e781ede7f6d" +
		"e74abedfb407f17a5a3643718e0046931a979285d51f62e1de51c9d3b83b00e195954e0570e8bec2329073cd0597655e4b0fd29e22943dc2628188cb93a63fdb" +
		"7e08867d50dfef4efa6f79957467f871e7786d4c58e0bf008e91ec0fc291cdb18eba390b4a98f8d25adc6fd22f1aa27852fddd062c83814828427a156a6b9ad9")
	require.NoError(t, err)
	v := Verifier("\x01" + "0123456789abcdef" + string(keys))
	require.NoError(t, v.Check())
	require.True(t, v.Matches("pencil"))
	require.False(t, v.Matches("Pencil"))

	stored, server, err := deriveKeys(sha512.New, "pencil", []byte(v.Salt()))
	require.NoError(t, err)
	haveStored, haveServer := v.Keys(sha512.Size)
	require.Equal(t, stored, haveStored)
	require.Equal(t, server, haveServer)

	for _, damaged := range []Verifier{"", v[:len(v)-1], v + "x", "\x02" + v[1:]} {
		require.Error(t, damaged.Check())
	}
}

func TestEachVerifierHasItsOwnSalt(t *testing.T) {
	a, err := NewVerifier("pencil")
	require.NoError(t, err)
	b, err := NewVerifier("pencil")
	require.NoError(t, err)
	require.NoError(t, a.Check())
	require.True(t, a.Matches("pencil"))
	require.NotEqual(t, a.Salt(), b.Salt())
}

func TestADecoyLooksLikeAUser(t *testing.T) {
	decoy := Decoy("key", "alice")
	require.NoError(t, decoy.Check())
	require.Equal(t, decoy.Salt(), Decoy("key", "alice").Salt())
	require.NotEqual(t, decoy.Salt(), Decoy("key", "bob").Salt())
	require.NotEqual(t, decoy.Salt(), Decoy("other key", "alice").Salt())
	stored, _ := decoy.Keys(sha256.Size)
	require.NotEqual(t, make([]byte, sha256.Size), stored)
}
