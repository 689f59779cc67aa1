package fsm

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func TestTopicDefaults(t *testing.T) {
	const defaults = "num.partitions=6;retention.ms=604800000"
	r := newRecovering(t, 6)
	before := r.Collection().Changed
	r.do(NewSetTopicDefaults("", defaults))
	require.Greater(t, r.Collection().Changed, before, "the next checkpoint is due")
	r.do(NewSetTopicDefaults("", defaults)) // a repetition

	snapshot := snapshotOf(t, r.State)
	golden, err := os.ReadFile("testdata/topic_defaults.hex")
	require.NoError(t, err)
	require.Equal(t, strings.TrimSpace(string(golden)), hex.EncodeToString(snapshot))
	r.State, err = Restore(bytes.NewReader(snapshot), nil)
	require.NoError(t, err)
	r.recover()
	require.Equal(t, defaults, r.TopicDefaults())

	for _, refused := range []*fsmpb.Command{
		NewSetTopicDefaults("", "retention.ms=1"),
		NewSetTopicDefaults(defaults, strings.Repeat("x", topicDefaultsBytesMax+1)),
	} {
		result, err := r.Apply(r.AppliedIndex()+1, refused)
		require.NoError(t, err)
		require.Error(t, result.Err)
		require.Equal(t, defaults, r.TopicDefaults())
	}
}
