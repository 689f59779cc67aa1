// Package secret makes and hashes the secrets of tokens, signs links, and salts passwords. Clients and nodes share it.
package secret

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"regexp"
)

// Prefix begins the secret of every stored token, so that scanners can find a leaked one.
const Prefix = "wpd_"

var (
	pattern = regexp.MustCompile(Prefix + `[A-Za-z0-9_-]{43}`)
	// The first two parts of a JWT are JSON objects in base64. The text may have been cut in either of the last two.
	jwtPattern = regexp.MustCompile(`eyJ[A-Za-z0-9_-]{12,}\.eyJ[A-Za-z0-9_.-]*`)
)

// New returns a secret with 256 random bits.
func New() string {
	var b [32]byte
	_, _ = rand.Read(b[:]) // documented never to fail
	return Prefix + base64.RawURLEncoding.EncodeToString(b[:])
}

// Hash returns the SHA-256 of a secret, as raw bytes. A random secret needs no salt and no slow hash.
func Hash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return string(sum[:])
}

// Redact removes secrets and JWTs from a text, for example one that a user typed in place of a name.
func Redact(text string) string {
	text = jwtPattern.ReplaceAllLiteralString(text, "JWT_REDACTED")
	return pattern.ReplaceAllLiteralString(text, Prefix+"REDACTED")
}
