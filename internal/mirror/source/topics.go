package source

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Patterns select topics. As in a grant, each is a name, or the beginning of names and a *.
type Patterns []string

var validPattern = regexp.MustCompile(`^([A-Za-z0-9._-]{1,249}|[A-Za-z0-9._-]{0,249}\*)$`)

// ParsePatterns checks the values of --topic. A value may list several patterns with commas.
func ParsePatterns(values []string) (Patterns, error) {
	if len(values) == 0 {
		return nil, errors.New("no topic is selected; give --topic NAME, --topic 'PREFIX*', or --topic '*' for all")
	}
	var patterns Patterns
	for pattern := range strings.SplitSeq(strings.Join(values, ","), ",") {
		pattern = strings.TrimSpace(pattern)
		switch {
		case pattern == ".*" || !validPattern.MatchString(pattern):
			return nil, fmt.Errorf("--topic %.300q: want a name, or the beginning of names and one * at the end, or '*' for all; it is not a regular expression", pattern)
		case internal(pattern):
			return nil, fmt.Errorf("--topic %s: that topic is internal to Kafka, and cannot be copied", pattern)
		}
		patterns = append(patterns, pattern)
	}
	return patterns, nil
}

func internal(topic string) bool {
	return slices.Contains([]string{"__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"}, topic)
}

// Match reports whether a topic is selected. Kafka's internal topics never are.
func (p Patterns) Match(topic string) bool {
	return !internal(topic) && slices.ContainsFunc(p, func(pattern string) bool {
		prefix, isPrefix := strings.CutSuffix(pattern, "*")
		return topic == pattern || isPrefix && strings.HasPrefix(topic, prefix)
	})
}

// Select returns the metadata of the selected topics, sorted by name, and the patterns that select
// none. A broker does not list the topics that the login may not describe. The caller checks the
// error codes of the topics and their partitions.
func (p Patterns) Select(ctx context.Context, client kmsg.Requestor) (topics []kmsg.MetadataResponseTopic, unmatched []string, _ error) {
	response, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("list the source's topics: %w", err)
	}
	for _, topic := range response.Topics {
		if topic.Topic != nil && !topic.IsInternal && p.Match(*topic.Topic) {
			topics = append(topics, topic)
		}
	}
	slices.SortFunc(topics, func(a, b kmsg.MetadataResponseTopic) int { return strings.Compare(*a.Topic, *b.Topic) })
	for _, pattern := range p {
		if !slices.ContainsFunc(topics, func(t kmsg.MetadataResponseTopic) bool { return Patterns{pattern}.Match(*t.Topic) }) {
			unmatched = append(unmatched, pattern)
		}
	}
	return topics, unmatched, nil
}
