package auth

import "slices"

// AboutTransactions reports whether the grant has the permission Transaction.
func (g Grant) AboutTransactions() bool { return g.permissions&Transaction != 0 }

// SeesTransaction reports whether the caller may know of a transactional id.
func (c *Call) SeesTransaction(id string) bool {
	return c == nil || c.who.grants().allowNamed(Transaction, id)
}

// SeesAllTransactions reports whether the caller may know of every transactional id that has a prefix.
func (c *Call) SeesAllTransactions(prefix string) bool {
	return c.IsAdmin() || slices.ContainsFunc(c.who.grants(), func(g Grant) bool { return g.AboutTransactions() && g.prefix && g.covers(prefix) })
}

// AllowTransaction returns an error unless the caller may use a transactional id. A denial goes to the audit log.
func (c *Call) AllowTransaction(id string) error {
	return c.allowNamed(Transaction, "transactional id", id)
}
