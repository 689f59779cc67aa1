// Package oidctest signs OIDC tokens for tests. It needs no network, so it works on fake time.
package oidctest

import (
	"crypto/ed25519"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/stretchr/testify/require"
)

// What a token has unless the test gives other claims.
const (
	Issuer   = "https://issuer.test/realm"
	Audience = "wpd"
	Subject  = "alice"
)

// Claims are added to those of a valid token. A nil value removes a claim.
type Claims map[string]any

// Key is a private key of the issuer.
type Key struct {
	jose.JSONWebKey
	T    testing.TB
	Type string // the header typ of its tokens; empty: none
}

// NewKey makes an Ed25519 key.
func NewKey(t testing.TB, id string) Key {
	_, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	return Key{JSONWebKey: jose.JSONWebKey{Key: private, KeyID: id, Algorithm: string(jose.EdDSA)}, T: t}
}

// Sign returns a token that is valid for some time.
func (k Key) Sign(lifetime time.Duration, more Claims) string {
	claims := map[string]any{"iss": Issuer, "aud": Audience, "sub": Subject, "exp": time.Now().Add(lifetime).Unix()}
	maps.Copy(claims, more)
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	options := new(jose.SignerOptions)
	if k.Type != "" {
		options.WithType(jose.ContentType(k.Type))
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(k.Algorithm), Key: k.JSONWebKey}, options)
	require.NoError(k.T, err)
	token, err := jwt.Signed(signer).Claims(claims).Serialize()
	require.NoError(k.T, err)
	return token
}

// Set returns the JWK set with the public keys.
func Set(t testing.TB, keys ...Key) []byte {
	var set jose.JSONWebKeySet
	for _, k := range keys {
		set.Keys = append(set.Keys, k.Public())
	}
	document, err := json.Marshal(set)
	require.NoError(t, err)
	return document
}

// File returns the path of a new JWK set with the public key.
func (k Key) File() string {
	path := filepath.Join(k.T.TempDir(), "keys.json")
	require.NoError(k.T, os.WriteFile(path, Set(k.T, k), 0o600))
	return path
}
