package restore

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/internal/security/keys"
)

// findSourceKeys returns the keys that read the logs in the backup. If those logs were restored from yet another
// cluster, it adds the keys that they had there: the target's key store has no record of that step.
func (r *restore) findSourceKeys(ctx context.Context) ([]keys.ID, error) {
	all := []keys.ID{}
	add := func(id keys.ID) {
		if !slices.Contains(all, id) {
			all = append(all, id)
		}
	}
	for _, l := range r.logs {
		for _, id := range l.Keys() {
			add(keys.ID(id))
		}
	}
	copies, records := r.Keys.(keys.Copies)
	if len(all) == 0 || !records {
		return all, nil
	}
	others, err := copies.OtherKeys(ctx, all[0], all[1:]...)
	if ctx.Err() != nil {
		return nil, fmt.Errorf("look for the other keys of %s: %w", r.Name, ctx.Err())
	}
	if err != nil { // no reason to go without the entries
		r.note("an erasure of %s may not name all keys that read its entries: %v", r.As, err)
	}
	for _, other := range others {
		if other.Foreign {
			add(other.ID)
		}
	}
	return all, nil
}
