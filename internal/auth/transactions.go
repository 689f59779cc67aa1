package auth

// AboutTransactions reports whether the grant has the permission Transaction.
func (g Grant) AboutTransactions() bool { return g.permissions&Transaction != 0 }

// SeesTransaction reports whether the caller may know of a transactional id.
func (c *Call) SeesTransaction(id string) bool {
	return c == nil || c.who.grants().allowNamed(Transaction, id)
}

// AllowTransaction returns an error unless the caller may use a transactional id. A denial goes to the audit log.
func (c *Call) AllowTransaction(id string) error {
	return c.allowNamed(Transaction, "transactional id", id)
}
