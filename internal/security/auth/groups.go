package auth

import (
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/wal/api"
)

// AboutGroups reports whether the grant has the permission Group.
func (g Grant) AboutGroups() bool { return g.permissions&Group != 0 }

// Groups and transactional ids have names of their own, so Admin on some logs gives nothing on them.
func (all grants) allowNamed(p Permission, name string) bool {
	return all.allowEverywhere(Admin) || slices.ContainsFunc(all, func(g Grant) bool { return g.permissions&p != 0 && g.covers(name) })
}

// SeesGroup reports whether the caller may know of a consumer group.
func (c *Call) SeesGroup(name string) bool {
	return c == nil || c.who.grants().allowNamed(Group|Describe, name)
}

// AllowGroup returns an error unless the caller may use a consumer group. A denial goes to the
// audit log.
func (c *Call) AllowGroup(name string) error { return c.allowNamed(Group, "group", name) }

// AllowDescribeGroup is AllowGroup for a call that only shows a group, its offsets or its coordinator.
func (c *Call) AllowDescribeGroup(name string) error {
	return c.allowNamed(Group|Describe, "group", name)
}

// UsesGroup reports whether AllowGroup would allow the group.
func (c *Call) UsesGroup(name string) bool { return c == nil || c.who.grants().allowNamed(Group, name) }

func (c *Call) allowNamed(p Permission, noun, name string) error {
	if err := c.Valid(); err != nil || c == nil || c.who.grants().allowNamed(p, name) {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.denial = fmt.Errorf("%w: %s lacks the permission %s on %s %.300q", api.ErrNotAllowed, c.who, p, noun, name)
	c.auditLocked(c.denial)
	return c.denial
}

// GroupPatterns returns the names of the groups that the caller may use, and their prefixes with a * at the end.
// If it may use every group, all is set instead.
func (c *Call) GroupPatterns() (patterns []string, all bool) {
	if c.IsAdmin() {
		return nil, true
	}
	for _, g := range c.who.grants() {
		switch {
		case !g.AboutGroups():
		case g.everyLog():
			return nil, true
		case g.prefix:
			patterns = append(patterns, g.name+"*")
		default:
			patterns = append(patterns, g.name)
		}
	}
	slices.Sort(patterns)
	return slices.Compact(patterns), false
}
