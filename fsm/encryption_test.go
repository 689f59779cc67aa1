package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// TestLargestEncryptedForkCanBeAdopted: the ids of keys do not push it past the limit of a command.
func TestLargestEncryptedForkCanBeAdopted(t *testing.T) {
	f := &fragment.Fork{At: lsnMax}
	for range SharedExtentsMax {
		f.Shared = append(f.Shared, fragment.SharedExtent{Log: 1 << 40, Epoch: 1 << 40, Attachment: AttachmentMax, First: 1 << 55, End: 1 << 55, Key: fragment.KeyID{1}})
	}
	_, err := Encode(NewAdoptLog(Log{ID: 1, Name: "a", Fork: f}))
	require.NoError(t, err)
}
