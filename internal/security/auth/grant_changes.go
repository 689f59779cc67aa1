package auth

import (
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/wal/api"
)

// AboutCursors reports whether the grant has the permission Cursor.
func (g Grant) AboutCursors() bool { return g.permissions&Cursor != 0 }

func (g Grant) sameScope(other Grant) bool { return g.name == other.name && g.prefix == other.prefix }

// AddGrant returns the grants with one more, unless one of the same name or prefix has its permissions.
func AddGrant(all []Grant, g Grant) []Grant {
	if slices.ContainsFunc(all, func(x Grant) bool { return x.sameScope(g) && g.permissions&^x.permissions == 0 }) {
		return all
	}
	return append(slices.Clip(all), g)
}

// RemoveGrant returns the grants without g's permissions on exactly its name or prefix. It refuses if one of
// them is not there, because the admin may have misspelled a grant that would then stay. Errors: api.ErrInvalid.
func RemoveGrant(all []Grant, g Grant) ([]Grant, error) {
	var rest []Grant
	missing := g.permissions
	for _, x := range all {
		if x.sameScope(g) {
			missing &^= x.permissions
			x.permissions &^= g.permissions
		}
		if x.permissions != 0 {
			rest = append(rest, x)
		}
	}
	if missing != 0 {
		return nil, fmt.Errorf("%w: cannot remove %s, because the token's grants are %v; give the name or prefix exactly as one of them has it", api.ErrInvalid, g, all)
	}
	return rest, nil
}
