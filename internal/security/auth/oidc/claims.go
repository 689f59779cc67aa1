package oidc

import (
	"bytes"
	"slices"
	"strconv"
	"strings"

	"github.com/go-jose/go-jose/v4/json"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/wpd-io/wpd/internal/security/auth"
)

// decodeClaims reads a token's payload. Unlike the standard library's, this decoder minds the case of names and refuses duplicates.
func decodeClaims(payload []byte) (registered jwt.Claims, all map[string]any, _ error) {
	if err := json.Unmarshal(payload, &registered); err != nil {
		return registered, nil, err
	}
	d := json.NewDecoder(bytes.NewReader(payload))
	d.SetNumberType(json.UnmarshalJSONNumber) // a numeric id keeps all its digits
	err := d.Decode(&all)
	return registered, all, err
}

// subjectOf returns the caller's name. Some issuers give the token of an application no claim sub.
func subjectOf(claims map[string]any) string {
	for _, name := range []string{"sub", "client_id", "azp"} {
		if subject, _ := claims[name].(string); subject != "" {
			return subject
		}
	}
	return ""
}

// flatten returns each NAME=VALUE of the claims once. A list gives one for each of its items, and dots join the names of nested claims.
func flatten(claims map[string]any) []string {
	pairs := appendObject(nil, "", claims)
	slices.Sort(pairs)
	return slices.Compact(pairs)
}

func appendObject(pairs []string, prefix string, object map[string]any) []string {
	for name, value := range object {
		// A name with = could pass for the beginning of another claim's value.
		if !strings.Contains(name, "=") && len(prefix)+len(name) < auth.ClaimBytesMax {
			pairs = appendClaim(pairs, prefix+name, value)
		}
	}
	return pairs
}

func appendClaim(pairs []string, name string, value any) []string {
	switch x := value.(type) {
	case map[string]any:
		return appendObject(pairs, name+".", x)
	case []any:
		for _, item := range x {
			pairs = appendClaim(pairs, name, item)
		}
	case bool:
		return appendPair(pairs, name, strconv.FormatBool(x))
	case json.Number:
		return appendPair(pairs, name, x.String())
	case string:
		if !auth.IsScope(name) {
			return appendPair(pairs, name, x)
		}
		for scope := range strings.SplitSeq(x, " ") {
			pairs = appendPair(pairs, name, scope)
		}
	}
	return pairs
}

// appendPair leaves out a pair that no stored token can stand for.
func appendPair(pairs []string, name, value string) []string {
	if value == "" || len(name)+len("=")+len(value) > auth.ClaimBytesMax {
		return pairs
	}
	return append(pairs, name+"="+value)
}
