package auth

import (
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/wal/api"
)

// AboutGroups reports whether the grant has the permission Group.
func (g Grant) AboutGroups() bool { return g.permissions&Group != 0 }

// Groups have names of their own, so Admin on some logs gives nothing on groups of those names.
func (all grants) allowGroup(name string) bool {
	return all.allowEverywhere(Admin) || slices.ContainsFunc(all, func(g Grant) bool { return g.AboutGroups() && g.covers(name) })
}

// SeesGroup reports whether the caller may know of a consumer group.
func (c *Call) SeesGroup(name string) bool { return c == nil || c.who.grants.allowGroup(name) }

// AllowGroup returns an error unless the caller may use a consumer group. A denial goes to the
// audit log.
func (c *Call) AllowGroup(name string) error {
	if err := c.Valid(); err != nil || c.SeesGroup(name) {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.denial = fmt.Errorf("%w: %s lacks the permission group on group %.300q", api.ErrNotAllowed, c.who, name)
	c.auditLocked(c.denial)
	return c.denial
}
