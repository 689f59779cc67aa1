package auth

import "time"

// Expires returns when the caller's token or certificate expires; zero: never.
func (c *Call) Expires() time.Time {
	if c == nil {
		return time.Time{}
	}
	if at := c.who.expires(); c.certExpires.IsZero() || !at.IsZero() && at.Before(c.certExpires) {
		return at
	}
	return c.certExpires
}

// SetGrace keeps a call that has begun in time valid for d after Expires. It does not delay a
// revocation. It must precede all concurrent use of the call.
func (c *Call) SetGrace(d time.Duration) {
	if c != nil {
		c.grace = d
	}
}

// Item returns a call for one item of c's request, which gets its own line in the audit log.
// End must follow.
func (c *Call) Item() *Call {
	if c == nil {
		return nil
	}
	return &Call{a: c.a, action: c.action, rule: c.rule, who: c.who, link: c.link, peer: c.peer, forwarded: c.forwarded, certExpires: c.certExpires, grace: c.grace}
}
