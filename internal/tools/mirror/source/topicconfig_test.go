package source

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/wal/topics"
)

func TestMapTakesEffectiveSettings(t *testing.T) {
	const topic, broker = kmsg.ConfigSourceDynamicTopicConfig, kmsg.ConfigSourceDefaultConfig
	m := mapConfig([]topicSetting{
		{Name: "cleanup.policy", Value: new("delete"), Source: broker},
		{Name: "retention.ms", Value: new("604800000"), Source: broker},
		{Name: "retention.bytes", Value: new("-1"), Source: broker},
		{Name: "delete.retention.ms", Value: new("86400000"), Source: broker},
		{Name: "min.compaction.lag.ms", Value: new("5"), Source: broker},
		{Name: "segment.ms", Value: new("604800000"), Source: topic},
		{Name: "max.message.bytes", Value: new("20000000"), Source: topic},
		{Name: "vendor.default", Value: new("x"), Source: broker},
		{Name: "vendor.chosen", Value: new("y"), Source: topic},
		{Name: "leader.replication.throttled.replicas", Value: new("0:1"), Source: topic},
		{Name: "compression.type", Value: new("brotli"), Source: topic},
	})
	assert.Equal(t, topics.Values{
		"cleanup.policy": "delete", "retention.ms": "604800000", "retention.bytes": "-1", "min.compaction.lag.ms": "5", "segment.ms": "604800000", "max.message.bytes": "20000000",
	}, m.Values)
	assert.Equal(t, "86400000", m.Effective["delete.retention.ms"])
	var names []string
	for _, s := range m.LeftOut {
		names = append(names, s.Name)
	}
	assert.Equal(t, []string{"compression.type", "leader.replication.throttled.replicas", "max.message.bytes", "vendor.chosen"}, names)
}
