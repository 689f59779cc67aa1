package adopt

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// createTopic returns partition 0.
func (w *world) createTopic(name string, partitions uint32, c fsm.LogConfig) *fsm.Log {
	c.EntryBytesMax = 1000
	c.Topic.Partitions = partitions
	return w.must(fsm.NewCreateTopic(name, c, now(), "")).Log
}

// writePartition attaches a partition to a chain, and appends an entry.
func (w *world) writePartition(topic string, partition int, e fragment.Epoch) {
	l, _ := w.live.Partition(topic, partition)
	w.attach(l.ID, e, 1)
}

func TestCompletesATopicWithUnwrittenPartitions(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		topic := w.createTopic("t", 3, fsm.LogConfig{Topic: fragment.Topic{Settings: `{"cleanup.policy":"delete"}`}}).Config.Topic
		w.writePartition("t", 1, w.openChain("n1"))

		r := w.recover()
		require.Equal(t, []string{"t~0", "t~1", "t~2"}, r.logNames())
		for l := range r.state.Logs("") {
			require.Equal(t, topic, l.Config.Topic)
		}
		require.Equal(t, map[string][]string{"t~1": {"2/1"}}, r.entries)
		require.Empty(t, r.Conflicts)
	})
}

func TestDropsThePartitionsOfADeletedTopic(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		old := w.createTopic("t", 3, fsm.LogConfig{})
		first := w.openChain("n1")
		w.writePartition("t", 1, first)
		w.writePartition("t", 2, first)
		w.seal(first)
		w.save()
		w.must(fsm.NewDeleteTopic(old.ID))
		w.createTopic("t", 2, fsm.LogConfig{})
		w.writePartition("t", 0, w.openChain("n2"))

		r := w.recover()
		require.Equal(t, []string{"t~0", "t~1"}, r.logNames())
		require.Equal(t, map[string][]string{"t~0": {"4/1"}}, r.entries)
		require.Len(t, r.Dropped, 3)
	})
}

// The topic has grown and has become a compacted one. Its old age limit would trim the last values of keys.
func TestAdoptsLaterSettingsOfATopic(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first := w.createTopic("t", 2, fsm.LogConfig{RetentionAge: hour})
		w.save()
		later := first.Config
		later.RetentionAge = 0
		later.Compaction.Enabled = true
		later.Topic.Partitions = 3
		later.Topic.Settings = `{"cleanup.policy":"compact"}`
		w.must(fsm.NewConfigureTopic(first.ID, first.ConfigVersion, later, now(), ""))
		w.writePartition("t", 1, w.openChain("n1"))

		r := w.recover()
		require.Equal(t, []string{"t~0", "t~1", "t~2"}, r.logNames())
		for l := range r.state.Logs("") {
			require.Equal(t, later, l.Config, l.Name)
		}
	})
}
