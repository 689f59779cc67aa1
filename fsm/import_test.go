package fsm_test

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func TestImport(t *testing.T) {
	s := fsm.New()
	apply := func(c *fsmpb.Command) error {
		r, err := s.Apply(s.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.NoError(t, s.Check())
		return r.Err
	}
	importOf := func(name string) fragment.Import {
		l, _ := s.LogByName(name)
		return *l.Import
	}
	var stored []string
	store := func(c *fsmpb.Command) {
		require.NoError(t, apply(c))
		encoded, err := proto.Marshal(c)
		require.NoError(t, err)
		stored = append(stored, hex.EncodeToString(encoded))
	}
	config := fsm.LogConfig{EntryBytesMax: 100, Topic: fragment.Topic{Partitions: 2}}
	create := fsm.NewCreateImport(fsm.NewCreateTopic("t", config, 2, "").GetCreateTopic(), "a backup", []fragment.LSN{1, 500}, "restore",
		fragment.CleanedPart{To: 90, Dropped: 40, Entries: 7, Appended: 8, Time: 9}, fragment.CleanedPart{})
	require.NoError(t, apply(fsm.NewInitCluster(fragment.ClusterID{1}, 5)))
	require.NoError(t, apply(fsm.NewRegisterBoot(fsm.Node{Identity: "n", Name: "n", Boot: 1, Feature: 6})))
	require.NoError(t, apply(fsm.NewSetFeature(5, 6)))
	require.NoError(t, apply(&fsmpb.Command{Command: &fsmpb.Command_GrantChain{GrantChain: &fsmpb.GrantChain{Identity: "n", Boot: 1, Window: 1, Kind: 1}}}))
	for why, spoil := range map[string]func(*fsmpb.CreateImport){
		"is empty":         func(c *fsmpb.CreateImport) { c.Source = "" },
		"the limit is 512": func(c *fsmpb.CreateImport) { c.Source = strings.Repeat("x", 513) },
		"1 for 2 logs":     func(c *fsmpb.CreateImport) { c.First = c.First[:1] },
		"0 is outside":     func(c *fsmpb.CreateImport) { c.First[1] = 0 },
		"cleaned parts":    func(c *fsmpb.CreateImport) { c.Cleaned = c.Cleaned[:1] },
		"is at LSN 90":     func(c *fsmpb.CreateImport) { c.Cleaned[0].Dropped = 90 },
		"hold name":        func(c *fsmpb.CreateImport) { c.Hold = "a b" },
	} {
		c := proto.CloneOf(create)
		spoil(c.GetCreateImport())
		require.ErrorContains(t, apply(c), why)
		require.Zero(t, s.LogCount(), why)
	}
	store(create)
	require.ErrorIs(t, apply(create), fsm.ErrExists)
	require.ErrorContains(t, apply(fsm.NewTrim(2, 501, 501)), "trim point")
	require.ErrorContains(t, apply(fsm.NewAttach(2, 1, 1, 0, false)), "first LSN")
	require.NoError(t, apply(fsm.NewAttach(2, 1, 500, 0, false)))
	store(fsm.NewOpenImport(2, 1, 0, 70))
	require.ErrorContains(t, apply(fsm.NewOpenImport(2, 1, 0, 80)), "importer", "a delayed open must not fence a later one")
	require.ErrorContains(t, apply(fsm.NewBeginSnapshot(2, 0, 499, 3)), "499", "no snapshot lies before the first LSN")

	config.Topic.Partitions = 3
	require.NoError(t, apply(fsm.NewConfigureTopic(1, 1, config, 3, "")))
	require.Equal(t, fragment.Import{Source: "a backup", First: 1}, importOf("t~2"))
	require.NoError(t, apply(fsm.NewForkLog(fsm.NewCreateLog("f", fsm.LogConfig{EntryBytesMax: 100}, 4).GetCreateLog(), 2, 505, 9)))
	require.Equal(t, fragment.Import{First: 500, Promoted: true}, importOf("f"))

	var snapshot bytes.Buffer
	require.NoError(t, s.Snapshot(&snapshot))
	stored = append(stored, hex.EncodeToString(snapshot.Bytes()))
	s, err := fsm.Restore(&snapshot, nil)
	require.NoError(t, err)
	require.NoError(t, apply(fsm.NewOpenImport(2, 1, 70, 80)))
	require.NoError(t, apply(fsm.NewBeginSnapshot(2, 0, 500, 3)), "a restore saves the snapshots before it promotes")

	store(fsm.NewPromoteImport(2))
	require.NoError(t, apply(fsm.NewPromoteImport(1)))
	require.True(t, importOf("t~0").Promoted && importOf("t~2").Promoted)
	require.Equal(t, fragment.CleanedPart{To: 90, Dropped: 40, Entries: 7, Appended: 8, Time: 9}, importOf("t~0").Cleaned)
	require.ErrorContains(t, apply(fsm.NewOpenImport(2, 1, 0, 90)), "is not importing")

	golden, err := os.ReadFile("testdata/import.hex")
	require.NoError(t, err)
	require.Equal(t, string(golden), strings.Join(stored, "\n")+"\n")
}
