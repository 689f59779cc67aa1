package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// TestEncryptionNeedsItsLevel: below it, a node that would write plain text may be a member.
func TestEncryptionNeedsItsLevel(t *testing.T) {
	config := LogConfig{EntryBytesMax: 1, Key: fragment.KeyID{1}}
	s := New()
	s.cluster.Feature = LevelEncryption - 1
	for _, c := range []*fsmpb.Command{NewCreateLog("a", config, 1), NewForkLog(NewCreateLog("a", config, 1).GetCreateLog(), 1, 1, 1)} {
		require.ErrorAs(t, s.Proposable(c), new(*LevelError))
		require.ErrorAs(t, s.CheckCreation(c), new(*LevelError))
	}
}

// TestLargestEncryptedForkCanBeAdopted: the ids of keys do not push it past the limit of a command.
func TestLargestEncryptedForkCanBeAdopted(t *testing.T) {
	f := &fragment.Fork{At: lsnMax}
	for range SharedExtentsMax {
		f.Shared = append(f.Shared, fragment.SharedExtent{Log: 1 << 40, Epoch: 1 << 40, Attachment: AttachmentMax, First: 1 << 55, End: 1 << 55, Key: fragment.KeyID{1}})
	}
	_, err := Encode(NewAdoptLog(Log{ID: 1, Name: "a", Fork: f}))
	require.NoError(t, err)
}
