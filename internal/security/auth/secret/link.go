package secret

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// A signed link carries a JWT, which docs/operations/tokens.md#signed-links specifies.
const (
	// LinkParameter is the query parameter that has the JWT.
	LinkParameter = "link"
	// LinkLifetimeMax bounds how long a link is valid.
	LinkLifetimeMax = 7 * 24 * time.Hour

	linkType    = "wpd-link+jwt"
	linkKeyInfo = "wpd link key v1"
	// linkBytesMax is about twice what the longest name takes.
	linkBytesMax = 1500
)

var linkAlgorithms = []jose.SignatureAlgorithm{jose.EdDSA}

// Link has the claims of a signed link. Exactly one of Log and Prefix is set.
type Link struct {
	Cluster string `json:"aud"`
	Expires int64  `json:"exp"` // Unix time
	Log     string `json:"log,omitempty"`
	Prefix  string `json:"prefix,omitempty"`
}

// LinkKey signs the links of one token.
type LinkKey struct{ private ed25519.PrivateKey }

// NewLinkKey derives the key from a token's secret. It cannot be computed from Hash, which backups contain.
func NewLinkKey(secret string) (LinkKey, error) {
	seed, err := hkdf.Key(sha256.New, []byte(secret), nil, linkKeyInfo, ed25519.SeedSize)
	if err != nil {
		return LinkKey{}, fmt.Errorf("derive the key for links: %w", err)
	}
	return LinkKey{ed25519.NewKeyFromSeed(seed)}, nil
}

// Public returns the key that is stored with the token.
func (k LinkKey) Public() []byte { return k.private.Public().(ed25519.PublicKey) }

// Sign returns a link's JWT. Its key id is the public key, because a client does not know its token's name.
func (k LinkKey) Sign(l Link) (string, error) {
	key := jose.JSONWebKey{Key: k.private, KeyID: base64.RawURLEncoding.EncodeToString(k.Public())}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: key}, new(jose.SignerOptions).WithType(linkType))
	if err != nil {
		return "", err
	}
	claims, err := json.Marshal(l)
	if err != nil {
		return "", err
	}
	signed, err := signer.Sign(claims)
	if err != nil {
		return "", err
	}
	return signed.CompactSerialize()
}

// IsLink reports whether a text has the form of a link's JWT. It does not verify it.
func IsLink(text string) bool {
	_, ok := parseLink(text)
	return ok
}

// VerifyLink returns the claims of a link's JWT, and the public key that has signed them. Anyone can make a key, so the
// caller must find the token that has this one. No error quotes the JWT.
func VerifyLink(text string) (l Link, publicKey []byte, err error) {
	signed, ok := parseLink(text)
	if !ok {
		return Link{}, nil, errors.New("is malformed; want the parameter as a client library has made it, and & before further parameters")
	}
	errAltered := errors.New("was altered: its signature does not match")
	publicKey, err = base64.RawURLEncoding.DecodeString(signed.Signatures[0].Protected.KeyID)
	if err != nil || len(publicKey) != ed25519.PublicKeySize {
		return Link{}, nil, errAltered
	}
	claims, err := signed.Verify(ed25519.PublicKey(publicKey))
	if err != nil {
		return Link{}, nil, errAltered
	}
	decoder := json.NewDecoder(bytes.NewReader(claims))
	decoder.DisallowUnknownFields() // a later release may add a claim that narrows a link
	if decoder.Decode(&l) != nil || l.Cluster == "" || l.Expires <= 0 || (l.Log == "") == (l.Prefix == "") {
		return Link{}, nil, errors.New("has wrong claims; want exactly aud, exp, and one of log and prefix")
	}
	return l, publicKey, nil
}

func parseLink(text string) (_ *jose.JSONWebSignature, ok bool) {
	if len(text) > linkBytesMax || !isCanonical(text) {
		return nil, false
	}
	signed, err := jose.ParseSignedCompact(text, linkAlgorithms)
	if err != nil {
		return nil, false
	}
	return signed, signed.Signatures[0].Protected.ExtraHeaders[jose.HeaderType] == linkType
}

// isCanonical reports whether each part of a JWT is the only encoding of its bytes. Decoders ignore line breaks and the
// spare bits of the last character, so that some altered links would verify.
func isCanonical(text string) bool {
	for part := range strings.SplitSeq(text, ".") {
		b, err := base64.RawURLEncoding.DecodeString(part)
		if err != nil || base64.RawURLEncoding.EncodeToString(b) != part {
			return false
		}
	}
	return true
}
