package auth

// Scope is the name of a log, or a prefix of names.
type Scope struct {
	Name   string
	Prefix bool
}

// Scopes returns which logs with a prefix the caller may see, in the order of their names. all says that it may see
// every log, and then there are no scopes.
func (c *Call) Scopes(prefix string) (scopes []Scope, all bool) {
	if c == nil || c.who.grants().allowEverywhere(Any) {
		return nil, true
	}
	for _, g := range c.who.grants().withPartitions().visible(prefix) {
		scopes = append(scopes, Scope{Name: g.name, Prefix: g.prefix})
	}
	return scopes, false
}
