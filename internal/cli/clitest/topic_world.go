package clitest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/node"
)

// TopicWorld is a world with the topic t.
type TopicWorld struct{ *World }

// NewTopicWorld starts a server with a Kafka listener on real time, and creates the topic t. It calls t.Parallel,
// so the test must not call that itself, nor t.Setenv.
func NewTopicWorld(t *testing.T, partitions string) TopicWorld {
	t.Parallel()
	return withTopic(OnRealTime(t).Serve(node.Config{Kafka: node.KafkaConfig{Listen: "127.0.0.1:0"}}), partitions)
}

func withTopic(w *World, partitions string) TopicWorld {
	w.OK("topic", "create", "t", "--partitions", partitions)
	return TopicWorld{w}
}

// Kafka returns a client that produces to t by default.
func (w TopicWorld) Kafka(opts ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(w.Node.KafkaAddr().String()), kgo.DefaultProduceTopic("t"))...)
	require.NoError(w.T, err)
	w.T.Cleanup(c.Close)
	return c
}

// AppendLines appends each line as a record to a partition of the topic t.
func (w TopicWorld) AppendLines(partition, lines string) {
	w.OK("topic", "append", "t", "-p", partition, InputFile(w.T, lines))
}

// TopicReadArgs returns the command line "topic read t" with flags, which are split at spaces.
func TopicReadArgs(flags string) []string { return strings.Fields("topic read t " + flags) }

// KeyLinesFile writes a temporary file and returns its path. The file has a line for each number in [from, to),
// formatted with format: for example, "%d=old" gives "0=old", "1=old" and so on.
func KeyLinesFile(t *testing.T, format string, from, to int) string {
	var lines strings.Builder
	for key := from; key < to; key++ {
		fmt.Fprintf(&lines, format+"\n", key)
	}
	return InputFile(t, lines.String())
}
