package compat_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The default of max.message.bytes when the topic "inheriting" was created, the present one, and the end of that topic's pause.
const (
	earlierDefault = "3000001"
	presentDefault = "3000002"
	pausedUntil    = "2200-01-01T00:00:00Z"
)

// requireTopicDefaults requires the cluster's defaults, and the earlier ones that a topic has kept.
func requireTopicDefaults(t *testing.T, s server) {
	t.Helper()
	require.Contains(t, s.wpd(t, "topic", "defaults", "-o", "json"), presentDefault)
	shown := s.wpd(t, "topic", "show", "inheriting", "--all", "-o", "json")
	require.Contains(t, shown, earlierDefault)
	require.Contains(t, shown, pausedUntil)
}

// setTopicDefaults creates a topic that inherits one default and overrides another, and pauses its retention.
func (r *recorder) setTopicDefaults() {
	const name = "inheriting"
	client := r.kafkaClient(r.t, kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	r.wpd(r.t, "topic", "defaults", "--config=max.message.bytes="+earlierDefault, "--config=delete.retention.ms=1000")
	topic := r.addTopic(client, name, 1, map[string]string{"delete.retention.ms": "2000"})
	r.wpd(r.t, "topic", "set", name, "--config=wpd.retention.paused.until="+pausedUntil)
	r.wpd(r.t, "topic", "defaults", "--config=max.message.bytes="+presentDefault)
	topic.Settings = topicSettings(r.t, client, name)
}
