package secret

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"hash"
	"strings"
)

const (
	// Iterations is Kafka's default. It and saltBytes are the same for all users, so that neither
	// tells a client whether a user exists.
	Iterations = 4096
	// PasswordBytesMax bounds a password.
	PasswordBytesMax = 1024

	verifierFormat = 1
	saltBytes      = 16
	keysAt         = 1 + saltBytes
	verifierBytes  = keysAt + 2*sha256.Size + 2*sha512.Size
)

// Verifier is what is stored of a password: the format, the salt, and the StoredKey and ServerKey
// of RFC 5802, first for SHA-256 and then for SHA-512.
type Verifier string

// CheckPassword says why a text cannot be a password. Its errors quote nothing of the text.
func CheckPassword(password string) error {
	switch {
	case password == "":
		return errors.New("the password is empty")
	case len(password) > PasswordBytesMax:
		return fmt.Errorf("the password is longer than %d bytes", PasswordBytesMax)
	case strings.ContainsAny(password, "\x00\r\n"):
		return errors.New("the password has a line break or a zero byte; want one line of text")
	case strings.HasPrefix(strings.TrimSpace(password), Prefix):
		return fmt.Errorf("the password begins with %s, which marks the secret of a token; choose another", Prefix)
	}
	if err := CheckVisible(password); err != nil {
		return fmt.Errorf("the password %w; type it again, or save it as plain UTF-8", err)
	}
	return nil
}

// NewVerifier salts a password. Like Kafka, it takes its bytes as they are, without SASLprep. Errors:
// those of CheckPassword.
func NewVerifier(password string) (Verifier, error) {
	if err := CheckPassword(password); err != nil {
		return "", err
	}
	salt := make([]byte, saltBytes)
	_, _ = rand.Read(salt) // documented never to fail
	v := append([]byte{verifierFormat}, salt...)
	for _, h := range []func() hash.Hash{sha256.New, sha512.New} {
		stored, server, err := deriveKeys(h, password, salt)
		if err != nil {
			return "", err
		}
		v = append(append(v, stored...), server...)
	}
	return Verifier(v), nil
}

// Decoy returns a verifier for a user who does not exist. No password matches it. Its salt depends
// only on the arguments, so it is as constant as a real user's.
func Decoy(key, user string) Verifier {
	v := make([]byte, verifierBytes)
	v[0] = verifierFormat
	copy(v[1:keysAt], HMAC(sha256.New, []byte(key), user))
	_, _ = rand.Read(v[keysAt:]) // documented never to fail
	return Verifier(v)
}

// Check returns an error unless v has the format of NewVerifier. The other methods require that.
func (v Verifier) Check() error {
	if len(v) != verifierBytes || v[0] != verifierFormat {
		return fmt.Errorf("the password's verifier has %d bytes; want %d, the first of which is %d", len(v), verifierBytes, verifierFormat)
	}
	return nil
}

// Salt returns the salt, as raw bytes.
func (v Verifier) Salt() string { return string(v[1:keysAt]) }

// Keys returns the StoredKey and the ServerKey for sha256.Size or sha512.Size.
func (v Verifier) Keys(size int) (stored, server []byte) {
	keys := v[keysAt:]
	if size == sha512.Size {
		keys = keys[2*sha256.Size:]
	}
	return []byte(keys[:size]), []byte(keys[size : 2*size])
}

// Matches reports whether v was made of a password.
func (v Verifier) Matches(password string) bool {
	want, _ := v.Keys(sha256.Size)
	have, _, err := deriveKeys(sha256.New, password, []byte(v.Salt()))
	return err == nil && hmac.Equal(have, want)
}

func deriveKeys(h func() hash.Hash, password string, salt []byte) (stored, server []byte, err error) {
	digest := h()
	salted, err := pbkdf2.Key(h, password, salt, Iterations, digest.Size())
	if err != nil {
		return nil, nil, err
	}
	digest.Write(HMAC(h, salted, "Client Key"))
	return digest.Sum(nil), HMAC(h, salted, "Server Key"), nil
}

// HMAC returns the HMAC of a text.
func HMAC(h func() hash.Hash, key []byte, text string) []byte {
	mac := hmac.New(h, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}
