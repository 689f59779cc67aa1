package node_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
)

// A replica has read LSNs 2 and 3, and a backup with only 1 is restored under it.
func TestReplicaSavesNoLostEntries(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		save := func(last wpd.LSN) error {
			_, err := r.log.SaveSnapshot(r.Context(), wpd.Through(last), strings.NewReader("state"), wpd.SnapshotOptions{Keep: 1, Trim: true})
			return err
		}
		r.backUp()
		r.add("2", "3")
		r.readAll()
		r.restore()
		r.add("7", "8", "9")
		r.readAll() // that does not show that the program has discarded its state
		require.ErrorIs(r, save(3), wpd.ErrOtherLog)
		require.ErrorIs(r, save(4), wpd.ErrOtherLog)
		require.NoError(r, save(1), "the backup has that entry")
	})
}

func TestReplicaSavesAfterARecoveryWithoutLoss(t *testing.T) {
	inRestoring(t, func(r *restoring) {
		r.readAll()
		r.backUp()
		r.restore()
		for last := wpd.LSN(2); last <= 4; last++ { // the trims remove the extent from before the recovery
			r.add("7")
			r.readAll()
			_, err := r.log.SaveSnapshot(r.Context(), wpd.Through(last), strings.NewReader("state"), wpd.SnapshotOptions{Keep: 1, Trim: true})
			require.NoError(r, err)
		}
	})
}

func (r *restoring) readAll() {
	for _, err := range r.log.Read(r.Context(), wpd.Earliest, wpd.Linearizable()) {
		require.NoError(r, err)
	}
}
