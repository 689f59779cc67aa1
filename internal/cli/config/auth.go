package config

func (s *Settings) authGroup() group {
	a := &s.Node.Auth
	return group{"Tokens", "With TLS or a root token, every call except a health check needs a token: see [tokens.md](../operations/tokens.md).", []*setting{
		{key: "root_token_file", value: text(&a.RootTokenFile, "file", "a file with one token on each line"), unset: "none", help: "File with the root token, which may do everything. It has at least 16 characters. The node reads the file again when it changes, and accepts every line, so the token can be rotated. A `#` begins a comment."},
		{key: "audit_log", value: text(&a.AuditLog, "file", "a file; it is made if it is not there"), unset: "none", help: "File that gets a line of JSON for each administrative and each denied call. The node begins a new file when the old one is renamed."},
	}}
}
