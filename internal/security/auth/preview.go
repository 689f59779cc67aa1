package auth

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/wal/api"
)

// WouldAllow is Allow for a call that is only previewed, so the audit log gets no denial.
// The caller must be allowed to know the name.
func (c *Call) WouldAllow(need Permission, name string) error {
	if c == nil || c.who.grants().allow(need, name) {
		return nil
	}
	return fmt.Errorf("%w: %s lacks the permission %s on log %.300q", api.ErrNotAllowed, c.who, need, name)
}

// WouldAllowNamed is WouldAllow for the name of a permission. on is a log, or a group for Group. If it is empty, the
// permission is needed on the cluster. The answer does not depend on what exists.
func (c *Call) WouldAllowNamed(permission, on string) error {
	i := slices.Index(permissionNames, permission)
	if i < 0 {
		return fmt.Errorf("%w: %.40q is no permission; want %s", api.ErrInvalid, permission, strings.Join(permissionNames, ", "))
	}
	switch need := Permission(1 << i); {
	case c == nil:
	case on == "" && !c.who.grants().allowEverywhere(need):
		return fmt.Errorf("%w: %s lacks the permission %s on the cluster", api.ErrNotAllowed, c.who, need)
	case on == "":
	case need != Group && need != Transaction:
		return c.WouldAllow(need, on)
	case !c.who.grants().allowNamed(need, on):
		return fmt.Errorf("%w: %s lacks the permission %s on %.300q", api.ErrNotAllowed, c.who, need, on)
	}
	return nil
}
