package fsm_test

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func TestSetBase(t *testing.T) {
	s := fsm.New()
	try := func(c *fsmpb.Command) fsm.Result {
		r, err := s.Apply(s.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.NoError(t, s.Check())
		return r
	}
	do := func(c *fsmpb.Command) *fsm.Log {
		t.Helper()
		r := try(c)
		require.NoError(t, r.Err)
		return r.Log
	}
	plain := fsm.LogConfig{EntryBytesMax: 100, Key: fragment.KeyID{7}}
	config := plain
	config.Compaction = fragment.Compaction{Enabled: true, TombstoneAge: 1, MinLag: 2, MaxLag: 3, DirtyRatio: 0.25}
	do(fsm.NewInitCluster(fragment.ClusterID{1}, 4))
	do(fsm.NewRegisterBoot(fsm.Node{Identity: "n", Name: "n", Boot: 1, Feature: 5}))
	do(fsm.NewSetFeature(4, 5))
	do(&fsmpb.Command{Command: &fsmpb.Command_GrantChain{GrantChain: &fsmpb.GrantChain{Identity: "n", Boot: 1, Window: 1, Kind: 1}}})
	l := do(fsm.NewCreateLog("l", config, 1))
	do(fsm.NewAttach(l.ID, 1, 1, 0, false))
	base := func(to fragment.LSN) fragment.Base {
		id := do(fsm.NewCreateInternalLog(fsm.BaseName(l.ID, s.AppliedIndex()), plain, 1)).ID
		return fragment.Base{
			Log: id, Key: plain.Key, Directory: 2, Tail: 3, From: l.Start(), Start: l.Start(), To: to, Dropped: 4, Entries: 5, Bytes: 6, Time: 9, Tombstones: 8, Appended: 7,
		}
	}
	refused := func(c *fsmpb.Command, why string) {
		t.Helper()
		require.ErrorContains(t, try(c).Err, why)
	}

	first, rival := fsm.NewSetBase(l, base(10)), fsm.NewSetBase(l, base(11))
	cleaned := do(first)
	require.Same(t, cleaned, do(first))
	require.ErrorIs(t, try(rival).Err, fsm.ErrNotFound)
	refused(fsm.NewSetBase(l, base(12)), "base of log 1")
	refused(fsm.NewDeleteLog(cleaned.Base.Log), "holds the cleaned entries")
	l = cleaned
	refused(fsm.NewSetBase(l, base(9)), "end of the base")
	trimmed := do(fsm.NewTrim(l.ID, 3, 20))
	refused(fsm.NewSetBase(l, base(3)), "trim point")
	l = trimmed
	require.Equal(t, []fragment.LSN{3, 10}, []fragment.LSN{l.Start(), l.First})
	do(fsm.NewSetHold(l.ID, "h", 0))
	refused(fsm.NewSetBase(l, base(10)), "hold")
	do(fsm.NewReleaseHold(l.ID, "h"))
	do(fsm.NewConfigureLog(l.ID, 1, config))
	refused(fsm.NewSetBase(l, base(12)), "config version")

	config.Key = fragment.KeyID{8}
	fork := do(fsm.NewForkLog(fsm.NewCreateLog("fork", config, 1).GetCreateLog(), l.ID, 10, 0))
	do(fsm.NewDeleteLog(l.ID))
	require.ErrorIs(t, try(fsm.NewCreateInternalLog(fsm.BaseName(l.ID, 0), plain, 1)).Err, fsm.ErrNotFound)

	var snapshot bytes.Buffer
	require.NoError(t, s.Snapshot(&snapshot))
	golden, err := os.ReadFile("testdata/base.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot.Bytes()))
	s, err = fsm.Restore(&snapshot, nil)
	require.NoError(t, err)
	require.Equal(t, fork, s.BaseUser(l.Base.Log))
	require.Equal(t, 2, s.LogCount())
	do(fsm.NewTrim(fork.ID, 10, 10))
	require.Equal(t, 1, s.LogCount())
}
