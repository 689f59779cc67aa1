package secret

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Node.js has made this vector. Stored tokens and the other client libraries depend on it.
const (
	vectorSecret = "wpd_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8"
	vectorKey    = "7fPKY7fSkzHzppnqHyCfbyvwVILr_SnQJmM-04f9mck"
	vectorJWT    = "eyJhbGciOiJFZERTQSIsImtpZCI6IjdmUEtZN2ZTa3pIenBwbnFIeUNmYnl2d1ZJTHJfU25RSm1NLTA0ZjltY2siLCJ0eXAiOiJ3cGQtbGluaytqd3QifQ." +
		"eyJhdWQiOiIwZjhmYWQ1Yi1kOWNiLTQ2OWYtYTE2NS03MDg2NzcyODk1MGUiLCJleHAiOjE4MDAwMDAwMDAsImxvZyI6ImNoYXQvdXNlcjphbm4rMUBleGFtcGxlLmNvbSJ9." +
		"aenzaGybU8o0QtD0G11FviEYkWW-LSLCPUuimAh5sBigedg6FG6Lqs_MVhVT9Y4XUgZJzpvwDoxrw-Zpv3QdBw"
)

var vectorLink = Link{Cluster: "0f8fad5b-d9cb-469f-a165-70867728950e", Expires: 1800000000, Log: "chat/user:ann+1@example.com"}

func keyOf(t *testing.T, secret string) LinkKey {
	key, err := NewLinkKey(secret)
	require.NoError(t, err)
	return key
}

func TestLinkVector(t *testing.T) {
	jwt, err := keyOf(t, vectorSecret).Sign(vectorLink)
	require.NoError(t, err)
	require.Equal(t, vectorJWT, jwt)

	link, public, err := VerifyLink(vectorJWT)
	require.NoError(t, err)
	require.Equal(t, vectorLink, link)
	require.Equal(t, vectorKey, base64.RawURLEncoding.EncodeToString(public))
	require.Equal(t, "x?link=JWT_REDACTED&y", Redact("x?link="+vectorJWT+"&y"))
}

func TestLongestLinkVerifies(t *testing.T) {
	link := vectorLink
	link.Log = strings.Repeat("x", 255)
	jwt, err := keyOf(t, vectorSecret).Sign(link)
	require.NoError(t, err)
	_, _, err = VerifyLink(jwt)
	require.NoError(t, err)
}

func TestAlteredLinksAreRefused(t *testing.T) {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	altered := []string{vectorJWT + "=", vectorJWT + "\n", " " + vectorJWT, vectorJWT + ".", vectorJWT + "," + vectorJWT}
	for i := range vectorJWT {
		// The lowest bit is a spare one in the last character of a part.
		other := alphabet[max(strings.IndexByte(alphabet, vectorJWT[i]), 0)^1]
		altered = append(altered, vectorJWT[:i]+string(other)+vectorJWT[i+1:], vectorJWT[:i])
	}
	for _, jwt := range altered {
		_, _, err := VerifyLink(jwt)
		require.Error(t, err, jwt)
		require.NotContains(t, err.Error(), "eyJ")
	}
}

func TestOtherJWTsAreNoLinks(t *testing.T) {
	key := keyOf(t, vectorSecret)
	byKey := func(input []byte) []byte { return ed25519.Sign(key.private, input) }
	byOtherKey := func(input []byte) []byte { return ed25519.Sign(keyOf(t, New()).private, input) }
	byHash := func(input []byte) []byte {
		return ed25519.Sign(ed25519.NewKeyFromSeed([]byte(Hash(vectorSecret))), input)
	}
	byHMAC := func(input []byte) []byte {
		mac := hmac.New(sha256.New, key.Public())
		mac.Write(input)
		return mac.Sum(nil)
	}
	const claims = `{"aud":"c","exp":1,"log":"a"}`
	for _, c := range []struct {
		alg, typ, claims string
		sign             func([]byte) []byte
		want             string // empty: it verifies
	}{
		{"EdDSA", linkType, claims, byKey, ""},
		{"none", linkType, claims, func([]byte) []byte { return nil }, "malformed"},
		{"HS256", linkType, claims, byHMAC, "malformed"},
		{"ES256", linkType, claims, byKey, "malformed"},
		{"EdDSA", "JWT", claims, byKey, "malformed"},
		{"EdDSA", linkType, claims, byOtherKey, "altered"},
		{"EdDSA", linkType, claims, byHash, "altered"},
		{"EdDSA", linkType, `{"aud":"c","log":"a"}`, byKey, "wrong claims"},
		{"EdDSA", linkType, `{"exp":1,"log":"a"}`, byKey, "wrong claims"},
		{"EdDSA", linkType, `{"aud":"c","exp":1,"prefix":""}`, byKey, "wrong claims"},
		{"EdDSA", linkType, `{"aud":"c","exp":1,"log":"a","prefix":"a"}`, byKey, "wrong claims"},
		{"EdDSA", linkType, `{"aud":"c","exp":1,"log":"a","nbf":1}`, byKey, "wrong claims"},
	} {
		encode := base64.RawURLEncoding.EncodeToString
		input := encode(fmt.Appendf(nil, `{"typ": %q, "alg": %q, "kid": %q}`, c.typ, c.alg, vectorKey)) + "." + encode([]byte(c.claims))
		_, _, err := VerifyLink(input + "." + encode(c.sign([]byte(input))))
		if c.want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, c.want, "%s %s %s", c.alg, c.typ, c.claims)
		}
	}
}
