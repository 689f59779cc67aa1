package fsm

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestLastBackup(t *testing.T) {
	r := newRecovering(t, 6)
	record := func(time, now, want fragment.Micros) {
		t.Helper()
		r.do(NewRecordBackup(LastBackup{Time: time, Target: "s3://copy", Incarnation: 1}, now))
		require.Equal(t, want, r.LastBackup().Time)
	}
	require.Zero(t, r.LastBackup())
	record(100, 110, 100)
	record(90, 120, 100)     // a slow run ends after a newer one
	record(9000, 130, 130)   // the command's clock is ahead
	record(9000, 9000, 9000) // so is the node's
	record(140, 150, 140)    // both are right again

	snapshot := snapshotOf(t, r.State)
	golden, err := os.ReadFile("testdata/last_backup.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	r.State, err = Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)
	r.recover()
	kept := LastBackup{Time: 140, Target: "s3://copy", Incarnation: 1}
	require.Equal(t, kept, r.LastBackup())

	for _, refused := range []LastBackup{
		{Time: 200, Incarnation: 1},
		{Incarnation: 2},
		{Time: 200, Incarnation: 2, Target: strings.Repeat("x", BackupTargetBytesMax+1)},
	} {
		result, err := r.Apply(r.AppliedIndex()+1, NewRecordBackup(refused, 200))
		require.NoError(t, err)
		require.Error(t, result.Err)
		require.Equal(t, kept, r.LastBackup())
	}
}
