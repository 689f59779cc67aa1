package backup

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
)

// Tails returns, for each chain that the view's run holds without its seal, the first object that does not belong to the run.
func (v *View) Tails() map[fragment.Epoch]uint64 {
	tails := make(map[fragment.Epoch]uint64)
	for epoch, n := range v.record.Load().Backup.Tails {
		tails[fragment.Epoch(epoch)] = n
	}
	return tails
}

// CheckKept is the staleness check of a pinned view. Errors: ErrRunGone; the store's.
func (v *View) CheckKept(ctx context.Context) error { return v.checkKept(ctx) }
