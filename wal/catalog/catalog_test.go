package catalog_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

func TestOnlyTheLeaderSaysThatATopicIsMissing(t *testing.T) {
	w, n := newWorld(t, fsm.FeatureLevel)
	lagging := w.node("n2")
	topic := n.create("t", 2, topics.Config{})

	w.leaderErr = errors.New("no leader")
	_, err := lagging.Find(t.Context(), "t")
	require.ErrorIs(t, err, api.ErrUnavailable)
	require.Equal(t, topic, n.describe("t"), "a known topic needs no leader")

	w.leaderErr = nil
	found, err := lagging.Find(t.Context(), "t")
	require.NoError(t, err)
	require.Equal(t, topic, found)
	_, err = lagging.Find(t.Context(), "missing")
	require.ErrorIs(t, err, api.ErrNotFound)
}

func TestAnIDNamesOneLifeOfOneTopic(t *testing.T) {
	_, n := newWorld(t, fsm.FeatureLevel)
	first := n.create("t", 2, topics.Config{})
	_, err := n.Drop(t.Context(), "t")
	require.NoError(t, err)
	second := n.create("t", 2, topics.Config{})
	found, err := n.FindID(t.Context(), second.ID)
	require.NoError(t, err)
	require.Equal(t, second, found)

	otherCluster := second.ID
	otherCluster[0]++
	partition1 := second.ID
	partition1[15]++
	for name, id := range map[string]topics.ID{"deleted": first.ID, "another cluster": otherCluster, "partition 1": partition1, "zero": {}} {
		_, err := n.FindID(t.Context(), id)
		require.ErrorIs(t, err, api.ErrNotFound, name)
	}
}

func TestListHasEachTopicOnceInOrder(t *testing.T) {
	w, n := newWorld(t, fsm.FeatureLevel)
	lagging := w.node("n2")
	n.create("a", 3, topics.Config{}) // its logs sort behind "ab"
	n.create("ab", 1, topics.Config{})
	plain := fsm.LogConfig{EntryBytesMax: 1}
	n.must(fsm.NewCreateLog("plain/log", plain, 1))
	n.must(fsm.NewCreateInternalLog("$groups/00", plain, 1))
	require.Equal(t, []string{"a", "ab", "plain..log"}, lagging.listed())
}
