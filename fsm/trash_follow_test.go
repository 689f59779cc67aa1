package fsm_test

import (
	"bytes"
	"encoding/hex"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// upgrade raises the feature level of newTrashing. It seals chain 1, and opens chain 2.
func (s snapshotted) upgrade() {
	s.do(fsm.NewRegisterBoot(fsm.Node{Identity: "n", Name: "n", Boot: 2, Feature: fsm.LevelExactRestores}))
	s.do(fsm.NewSetFeature(fsm.LevelTrash, fsm.LevelExactRestores))
	s.seal(1)
	s.do(fsm.NewGrantChain("n", 2, fsm.Grant{Window: 1}))
}

func (s snapshotted) seal(e fragment.Epoch) {
	s.do(fsm.NewBeginSeal(e, 0, "n"))
	s.do(fsm.NewSeal(e, fsm.Seal{At: 2, Index: fragment.IndexRef{Key: "i", Size: 1}}))
}

func TestItemWithoutATailFollowsItsLog(t *testing.T) {
	for _, restored := range []bool{false, true} {
		s := newTrashing(t)
		bounded := s.keep(fsm.NewTrim(1, 2, 8), 8)
		s.upgrade()
		if restored {
			var stored bytes.Buffer
			require.NoError(t, s.Snapshot(&stored))
			var err error
			s.State, err = fsm.Restore(&stored, nil)
			require.NoError(t, err)
		}
		id := s.keep(fsm.NewTrim(1, 5, 8)).ID
		for a := range fragment.Attachment(5) {
			first := fragment.LSN(10 * (a + 1))
			s.do(fsm.NewAttach(1, 2, first, a+1, false))
			s.do(fsm.NewTrim(1, first+5, first+5))
			s.do(fsm.NewDetach(1, a+2, first+10))
		}
		s.do(fsm.NewAttach(1, 2, 60, 6, false))
		s.do(fsm.NewOpenExclusive(1, 7, 2))
		s.do(fsm.NewCloseValueSpan(1, 0, 56, 58))
		s.do(fsm.NewTrim(1, 60, 60))
		s.seal(2)
		s.do(fsm.NewGrantChain("n", 2, fsm.Grant{Window: 1}))
		s.do(fsm.NewAttach(1, 3, 60, 7, true))

		item, _ := s.TrashItem(id)
		copied := item.Logs[0]
		var attachments []fragment.Attachment
		for _, x := range copied.AllExtents() {
			attachments = append(attachments, x.Attachment)
			uses := s.Uses(1, x.Attachment)
			require.Equal(t, fsm.Range{From: 2, To: fsm.NoEnd}, uses[len(uses)-1].Range, x.Attachment)
		}
		require.Equal(t, []fragment.Attachment{1, 2, 3, 4, 5, 6, 8}, attachments, "the blank one is replaced")
		require.EqualValues(t, 2, copied.Generation)
		require.Equal(t, []fsm.ValueSpan{{First: 56, Last: 58}}, copied.ValueSpans)
		bounded, _ = s.TrashItem(bounded.ID)
		require.Len(t, bounded.Logs[0].AllExtents(), 1)
	}
}

func TestItemGetsTheExtentsThatARecoveryTrims(t *testing.T) {
	s := newTrashing(t)
	s.upgrade()
	id := s.keep(fsm.NewTrim(1, 5, 8)).ID
	s.seal(2)
	s.do(fsm.NewNextIncarnation(1, 2, 9, 9, []string{"n"}, "n"))
	adopted := []fsm.Extent{
		{Epoch: 2, Attachment: 2, Previous: 1, First: 10, End: 20},
		{Epoch: 2, Attachment: 3, Previous: 2, First: 20, End: 30},
		{Epoch: 2, Attachment: 4, Previous: 3, First: 30},
	}
	l := s.do(fsm.NewAdoptExtents(fsm.Log{ID: 1, First: 25, Extents: adopted}, 1, false))
	require.Equal(t, adopted[1:], l.AllExtents())
	item, _ := s.TrashItem(id)
	require.Equal(t, adopted, item.Logs[0].AllExtents()[1:])
}

func TestItemKeepsCommits(t *testing.T) {
	s := newTrashing(t)
	trimmed := s.keep(fsm.NewTrim(1, 5, 8), 8)
	deleted := s.keep(fsm.NewDeleteLog(1))
	command := fsm.NewCommitInTrash([]fragment.LogID{trimmed.ID, deleted.ID, 99}, 70, 80)
	s.upgrade()
	s.do(command)
	restored := s.do(restoreAt(deleted, "l", 9)).ID
	s.do(command)
	s.do(fsm.NewCommitInTrash([]fragment.LogID{deleted.ID}, 60, 90))

	encoded, err := proto.Marshal(command)
	require.NoError(t, err)
	var snapshot bytes.Buffer
	require.NoError(t, s.Snapshot(&snapshot))
	stored := hex.EncodeToString(encoded) + "\n" + hex.EncodeToString(snapshot.Bytes()) + "\n"
	golden, err := os.ReadFile("testdata/trash_commits.hex")
	require.NoError(t, err)
	require.Equal(t, string(golden), stored)

	loaded, err := fsm.Restore(&snapshot, nil)
	require.NoError(t, err)
	items := slices.Collect(loaded.Trash())
	require.False(t, items[0].HasCommit(70, 80, restored), "it may lack a part of the transaction")
	require.True(t, items[1].HasCommit(70, 80, restored))
	require.False(t, items[1].HasCommit(70, 81, restored))
	require.False(t, items[1].HasCommit(60, 90, restored), "that log has taken it for aborted")
	require.True(t, items[1].HasCommit(60, 90, restored+1))
}
