package oidc

import (
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4"
)

// anyType is the Config.TokenType that accepts ID tokens too.
const anyType = "any"

// The types by which issuers declare what a token is for. RFC 9068 puts the type into the header,
// Keycloak into the claim typ, and Amazon Cognito into token_use.
var (
	accessTypes = []string{"at+jwt", "bearer", "access"}
	otherTypes  = []string{"id", "id+jwt", "id_token+jwt", "logout", "logout+jwt"}
)

// checkType refuses a token that is not of the configured type, and by default an ID token.
func (v *Verifier) checkType(header jose.Header, claims map[string]any) error {
	inHeader, _ := header.ExtraHeaders[jose.HeaderType].(string)
	inClaim, _ := claims["typ"].(string)
	use, _ := claims["token_use"].(string)
	want := shortType(v.cfg.TokenType)
	declared := func(types ...string) bool {
		return slices.ContainsFunc([]string{inHeader, inClaim, use}, func(t string) bool { return slices.Contains(types, shortType(t)) })
	}
	switch {
	case want == anyType:
		return nil
	case want != "" && !declared(want):
		return refusal("has the typ %.40q in its header and %.40q as a claim, but oidc_token_type is %q; send an access token, and not an ID token",
			inHeader, inClaim, v.cfg.TokenType)
	case want != "" && want != "jwt": // tokens of every kind have the type JWT
		return nil
	case declared(otherTypes...), !declared(accessTypes...) && hasClaimsOfIDToken(claims):
		return refusal("is an ID token; send an access token, or set oidc_token_type to %s if the issuer has no others", anyType)
	}
	return nil
}

// shortType normalizes a media type as RFC 7515 does.
func shortType(t string) string { return strings.TrimPrefix(strings.ToLower(t), "application/") }

// hasClaimsOfIDToken judges a token that declares no type. A token must show that it is an ID token, because
// those of workloads, such as a pod's, have no mark of an access token either.
func hasClaimsOfIDToken(claims map[string]any) bool {
	has := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return claims[name] != nil })
	}
	switch {
	case has("at_hash", "c_hash", "s_hash"): // they bind an ID token to the rest of a sign-in's response
		return true
	case has("scope", "scp"): // some issuers repeat the facts of the sign-in in their access tokens
		return false
	case has("tid") && has("ver"): // Entra ID names the client only in access tokens
		return !has("azp", "appid")
	}
	return has("nonce", "auth_time", "amr", "sid")
}
