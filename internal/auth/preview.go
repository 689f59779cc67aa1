package auth

import (
	"fmt"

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
