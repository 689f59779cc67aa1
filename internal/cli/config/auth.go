package config

func (s *Settings) authGroup() group {
	a := &s.Node.Auth
	return group{"Tokens", "With TLS or a root token, every call except a health check needs a token: see [tokens.md](../operations/tokens.md).", []*setting{
		{key: "root_token_file", value: text(&a.RootTokenFile, "file", "a file with one token on each line"), unset: "none", help: "File with the root token, which may do everything. It has at least 16 characters. The node reads the file again when it changes, and accepts every line, so the token can be rotated. A `#` begins a comment."},
		{key: "audit_log", value: text(&a.AuditLog, "file", "a file; it is made if it is not there"), unset: "none", help: "File that gets a line of JSON for each administrative and each denied call. The node begins a new file when the old one is renamed."},
		{key: "oidc_issuer", value: text(&a.OIDCIssuer, "URL", "a URL such as https://login.example.com/realms/shop"), unset: "none", help: "Accept the OIDC tokens of this issuer. It must be exactly their claim `iss`. `wpd token create --claim` gives them permissions."},
		{key: "oidc_audience", value: text(&a.OIDCAudience, "name", "a value of the claim aud"), unset: "none", help: "What an OIDC token must have in its claim `aud`. It is required with an issuer."},
		{key: "oidc_audience_claim", value: text(&a.OIDCAudienceClaim, "claim", "aud, client_id or azp"), unset: "aud", help: "The claim that must have `oidc_audience`: `aud`, `client_id` or `azp`. Amazon Cognito's access tokens have no `aud`, and need `client_id`."},
		{key: "oidc_token_type", value: text(&a.OIDCTokenType, "type", "a type such as at+jwt, or any"), unset: "all but ID tokens", help: "What an OIDC token must have as `typ`, in its header or as a claim: for example `at+jwt`, or `Bearer` for Keycloak. `any` also accepts ID tokens."},
		{key: "oidc_keys", value: text(&a.OIDCKeys, "URL", "an https URL or a file"), unset: "by discovery", help: "URL or file of the issuer's public keys, as a JWK set. It is for an issuer whose discovery document the node cannot reach."},
		{key: "oidc_ca", value: text(&a.OIDCCAFile, "file", "a PEM file"), unset: "the system's", help: "File with the authorities of the issuer's HTTPS certificate. The node reads it again when it changes."},
	}}
}
