package oidc

import (
	"bytes"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

const (
	rsaBitsMin = 2048
	// reasonsMax bounds the ignored keys that a message explains.
	reasonsMax = 4
)

// published is a valid JWK set. It may have no key for signatures: an issuer can withdraw its last one.
type published struct {
	keys    []jose.JSONWebKey // the public keys for signatures
	ignored []string          // why each other key is none
}

func (p published) reasons() string {
	return strings.Join(p.ignored[:min(len(p.ignored), reasonsMax)], "; ")
}

func (p published) whyEmpty() string {
	if len(p.ignored) == 0 {
		return `its list of "keys" is empty`
	}
	return fmt.Sprintf(`none of its %d "keys" is a public key for signatures: %s`, len(p.ignored), p.reasons())
}

// parseKeys fails only if the document is no JWK set. As RFC 7517 asks, it ignores keys that it does not understand.
func parseKeys(document []byte) (p published, _ error) {
	const want = `want a JWK set, which is JSON with the member "keys"`
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(bytes.TrimPrefix(document, []byte("\ufeff")), &set); err != nil {
		return p, fmt.Errorf("%s: %w", want, err)
	}
	if set.Keys == nil {
		return p, errors.New(want)
	}
	for i, text := range set.Keys {
		if k, err := parseKey(text); err == nil {
			p.keys = append(p.keys, k)
		} else {
			p.ignored = append(p.ignored, fmt.Sprintf("key %d: %.200s", i+1, err))
		}
	}
	return p, nil
}

// parseKey returns a public key for signatures.
func parseKey(text []byte) (k jose.JSONWebKey, _ error) {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(text, &members); err != nil {
		return k, err
	}
	// A key is trusted for where it comes from, so its certificates play no part. Go refuses some that issuers
	// publish, for example those with a negative serial number.
	for _, name := range []string{"x5c", "x5t", "x5t#S256", "x5u"} {
		delete(members, name)
	}
	bare, err := json.Marshal(members)
	if err != nil {
		return k, err
	}
	if err := k.UnmarshalJSON(bare); err != nil {
		return k, err
	}
	var operations []string
	if listed, ok := members["key_ops"]; ok {
		if err := json.Unmarshal(listed, &operations); err != nil {
			return k, fmt.Errorf("key_ops: %w", err)
		}
	}
	return k, checkVerifies(k, operations)
}

func checkVerifies(k jose.JSONWebKey, operations []string) error {
	rsaKey, isRSA := k.Key.(*rsa.PublicKey)
	// Some issuers list what the private half does.
	signs := slices.Contains(operations, "verify") || slices.Contains(operations, "sign")
	switch {
	case !k.IsPublic() || !k.Valid():
		return errors.New("it is no public key; want RSA, ECDSA or Ed25519")
	case k.Use != "" && k.Use != "sig":
		return fmt.Errorf(`its use is %.20q; want "sig"`, k.Use)
	case len(operations) > 0 && !signs:
		return errors.New(`its key_ops lack "verify"`)
	case isRSA && rsaKey.N.BitLen() < rsaBitsMin:
		return fmt.Errorf("it has %d bits; want at least %d", rsaKey.N.BitLen(), rsaBitsMin)
	}
	return nil
}
