package mirror

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

// Conflict returns why a mirror would refuse to copy a topic of a source cluster into the topic that has its name in
// wpd. It returns nil for that topic's own copy, also if it is promoted, unless that has stopped.
func Conflict(cluster string, source kmsg.MetadataResponseTopic, existing *logv1.Topic) error {
	err := Config{}.check(sides{source: &source, origin: originOf(cluster, source.TopicID), copy: existing})
	if errors.Is(err, errPromoted) {
		return nil
	}
	return err
}
