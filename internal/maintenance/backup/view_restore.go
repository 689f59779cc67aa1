package backup

import (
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
