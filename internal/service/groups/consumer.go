package groups

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
)

// ConsumerType is the protocol type of consumers. Only their subscriptions and assignments have a
// known format. What is malformed is read as far as it goes.
const ConsumerType = "consumer"

// subscribed returns the sorted topics of a consumer's metadata.
func subscribed(metadata []byte) (topics []string) {
	r := kbin.Reader{Src: metadata}
	r.Int16() // all versions begin alike
	for n := r.ArrayLen(); n > 0; n-- {
		topic := r.String()
		if !r.Ok() || topic == "" {
			break
		}
		topics = append(topics, topic)
	}
	slices.Sort(topics)
	return topics
}

// assigned calls each with the partitions of a consumer's assignment.
func assigned(assignment []byte, each func(topic string, partition int32)) {
	r := kbin.Reader{Src: assignment}
	r.Int16()
	readPartitions(&r, each)
}

// hasUserData reports whether an assignment has more than partitions.
func hasUserData(assignment []byte) bool {
	r := kbin.Reader{Src: assignment}
	r.Int16()
	readPartitions(&r, func(string, int32) {})
	return len(r.NullableBytes()) > 0
}

// held calls each with the partitions that a consumer's metadata say it still holds.
func held(metadata []byte, each func(topic string, partition int32)) {
	r := kbin.Reader{Src: metadata}
	version := r.Int16()
	for n := r.ArrayLen(); n > 0 && r.Ok(); n-- {
		r.Span(int(r.Int16())) // skips a topic
	}
	r.NullableBytes() // skips the user data
	if version >= 1 {
		readPartitions(&r, each)
	}
}

func readPartitions(r *kbin.Reader, each func(topic string, partition int32)) {
	for n := r.ArrayLen(); n > 0 && r.Ok(); n-- {
		topic := r.String()
		for n := r.ArrayLen(); n > 0 && r.Ok(); n-- {
			if partition := r.Int32(); r.Ok() {
				each(topic, partition)
			}
		}
	}
}
