package fsm

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestForkRemembersWhereItsTrimmedEntriesBeganFromLevel9(t *testing.T) {
	trimmedFork := func(level uint64) *recovering {
		r := newRecovering(t, level)
		epoch := r.do(NewGrantChain("n", 1, Grant{Window: 1})).Epoch
		r.do(NewDetach(1, r.do(NewAttach(1, epoch, 1, 0, false)).Attachment, 10))
		r.do(NewTrim(1, 3, 10))
		fork := r.do(NewForkLog(NewCreateLog("fork", smallEntries, 1).GetCreateLog(), 1, 10, 1)).Log
		require.Zero(t, fork.InheritedFrom)
		r.do(NewTrim(fork.ID, 5, 10))
		r.do(NewTrim(fork.ID, 7, 10))
		return r
	}
	old, _ := trimmedFork(LevelDeletedLogs - 1).LogByName("fork")
	require.Zero(t, old.InheritedFrom)

	r := trimmedFork(LevelDeletedLogs)
	golden, err := os.ReadFile("testdata/inherited_from.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshotOf(t, r.State)))
	fork, _ := r.copy().LogByName("fork")
	require.EqualValues(t, 3, fork.InheritedFrom)
	source, _ := r.Log(1)
	require.Zero(t, source.InheritedFrom)
}
