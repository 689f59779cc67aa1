package logconfig

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/topics"
)

// SettingsOf returns the Kafka settings that a topic has stored.
func SettingsOf(t *logv1.Topic) topics.Values {
	v := make(topics.Values)
	for _, s := range t.GetSettings() {
		v[s.GetName()] = s.GetValue()
	}
	return v
}

// PartitionFields are the lines of wpd log show about the log's topic.
func PartitionFields(info wpd.LogInfo) (fields [][2]string) {
	topic, p := fsm.SplitPartition(info.Name)
	if info.Partitions > 1 {
		fields = append(fields, [2]string{"partition", fmt.Sprintf("%d of topic %s, which has %d", p, topic, info.Partitions)})
	}
	if info.CleanupPolicy != "" {
		fields = append(fields, [2]string{"cleanup policy", CleanupText(topic, info.CleanupPolicy, info.Config)})
	}
	return fields
}

// CleanupText says what a topic's cleanup.policy does.
func CleanupText(topic, policy string, c wpd.LogConfig) string {
	switch {
	case KeepsEverything(policy, c):
		return policy + ", but no older value of a key is removed; to turn cleaning on: " + StartCleaningCommand(topic)
	case !c.Compaction.Enabled:
		return "delete"
	case c.RetentionAge != 0 || c.RetentionBytes != 0:
		return "compact,delete: the last value of each key stays until retention trims it"
	case policy == topics.Compact:
		return policy + ": the last value of each key stays, and retention needs compact,delete"
	}
	return cmp.Or(policy, topics.Compact) + ": the last value of each key stays"
}

// KeepsEverything reports whether a topic got the policy compact from a version that removed nothing.
func KeepsEverything(policy string, c wpd.LogConfig) bool {
	return strings.Contains(policy, topics.Compact) && !c.Compaction.Enabled
}

// StartCleaningCommand is the command line that turns cleaning on for a topic.
func StartCleaningCommand(topic string) string { return "wpd topic set " + topic + " --compact" }

// UncleanedTopics returns the names of the topics that KeepsEverything applies to.
func UncleanedTopics(ctx context.Context, a *client.Admin) (names []string, _ error) {
	all, err := a.Topics(ctx, &logv1.ListTopicsRequest{})
	for _, t := range all {
		if KeepsEverything(SettingsOf(t)[topics.CleanupPolicy], rpc.ConfigFrom(t.GetConfig())) {
			names = append(names, t.GetName())
		}
	}
	return names, err
}
