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

// Patterns select topics. As in a grant, each is a name, or the beginning of names and a *. One that begins with !
// excludes its topics, wherever it stands.
type Patterns []string

const exclusion = "!"

var validPattern = regexp.MustCompile(`^([A-Za-z0-9._-]{1,249}|[A-Za-z0-9._-]{0,249}\*)$`)

// ParsePatterns checks the values of --topic and --exclude. A value may list several patterns with commas.
func ParsePatterns(values []string, exclude ...string) (Patterns, error) {
	if len(values) == 0 {
		return nil, errors.New("no topic is selected; give --topic NAME, --topic 'PREFIX*', or --topic '*' for all")
	}
	patterns, err := splitPatterns("--topic", values)
	if err != nil {
		return nil, err
	}
	excluded, err := splitPatterns("--exclude", exclude)
	if err != nil {
		return nil, err
	}
	for _, pattern := range patterns {
		if internal(pattern) {
			return nil, fmt.Errorf("--topic %s: that topic is internal to Kafka, and cannot be copied", pattern)
		}
		if anyCovers(excluded, pattern) {
			return nil, fmt.Errorf("--topic %s: --exclude leaves out all that it selects; remove one of the two", pattern)
		}
	}
	return Patterns(patterns).Without(excluded...), nil
}

// Without returns patterns that also exclude the topics of the given ones.
func (p Patterns) Without(excluded ...string) Patterns {
	p = slices.Clone(p)
	for _, pattern := range excluded {
		p = append(p, exclusion+pattern)
	}
	return p
}

func splitPatterns(flag string, values []string) (patterns []string, _ error) {
	for _, value := range values {
		for pattern := range strings.SplitSeq(value, ",") {
			pattern = strings.TrimSpace(pattern)
			if pattern == ".*" || !validPattern.MatchString(pattern) {
				return nil, fmt.Errorf("%s %.300q: want a name, or the beginning of names and one * at the end, or '*' for all; it is not a regular expression", flag, pattern)
			}
			patterns = append(patterns, pattern)
		}
	}
	return patterns, nil
}

func covers(pattern, topic string) bool {
	prefix, isPrefix := strings.CutSuffix(pattern, "*")
	return topic == pattern || isPrefix && strings.HasPrefix(topic, prefix)
}

func anyCovers(patterns []string, topic string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return covers(pattern, topic) })
}

func internal(topic string) bool {
	return slices.Contains([]string{"__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"}, topic)
}

// brokerTopics are written by brokers and by the tools that operate them, for as long as the cluster runs. Brokers do
// not mark them as internal. Leading underscores are no sign: _schemas and __debezium-heartbeat.* are applications' topics.
var brokerTopics = []string{
	"__remote_log_metadata",
	"__amazon_msk_canary*",
	"__auto_balancer_metrics",
	"__confluent.support.metrics", "_confluent-command", "_confluent-license", "_confluent-link-metadata", "_confluent-metrics",
	"_confluent-monitoring", "_confluent-telemetry-metrics", "_confluent-tier-state", "_confluent_balancer_*",
	"__CruiseControlMetrics", "__KafkaCruiseControl*",
	"_redpanda.*", "_redpanda_e2e_probe",
	"__strimzi*", "strimzi.cruisecontrol.*",
}

// Match reports whether the patterns cover a topic. They never cover Kafka's internal topics. Select leaves out more.
func (p Patterns) Match(topic string) bool {
	included := false
	for _, pattern := range p {
		if excluded, ok := strings.CutPrefix(pattern, exclusion); ok && covers(excluded, topic) {
			return false
		}
		included = included || covers(pattern, topic)
	}
	return included && !internal(topic)
}

// Unmatched returns the patterns that should select topics, and cover none of the given ones.
func (p Patterns) Unmatched(topics []string) (unmatched []string) {
	for _, pattern := range p {
		matched := slices.ContainsFunc(topics, func(topic string) bool { return covers(pattern, topic) })
		if !matched && !strings.HasPrefix(pattern, exclusion) {
			unmatched = append(unmatched, pattern)
		}
	}
	return unmatched
}

// Selection is the result of Select. Its lists of topics are sorted by name.
type Selection struct {
	// Cluster has answered. The brokers' addresses may pass to another.
	Cluster string
	// Topics are selected. The caller checks their error codes, and those of their partitions.
	Topics    []kmsg.MetadataResponseTopic
	Unmatched []string // the patterns that select no topic
	LeftOut   []string // the brokers' own topics that a prefix covers
	Continued []string // those that are in Topics nevertheless, because they have a copy
}

// The reasons for the lists of a Selection.
const (
	UnmatchedReason = "the source has no such topic, the login may not describe it, or it is left out"
	LeftOutReason   = "it is one of the brokers' own topics, and is left out; to copy it, give its whole name with --topic"
	ContinuedReason = "it is one of the brokers' own topics, and is selected because wpd has a copy; if its growth blocks the promotion, give --exclude"
)

// Select finds the source's topics that the patterns select. One of the brokers' own needs its whole name as a pattern,
// unless copied says that it has a copy from that cluster. copied may be nil. A broker does not list the topics that the
// login may not describe. Errors: *Error.
func (p Patterns) Select(ctx context.Context, client kmsg.Requestor, copied func(cluster, topic string) bool) (Selection, error) {
	response, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return Selection{}, &Error{fmt.Errorf("list the source's topics: %w", err)}
	}
	var s Selection
	if response.ClusterID != nil {
		s.Cluster = *response.ClusterID
	}
	covered := slices.DeleteFunc(response.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.Topic == nil || !p.Match(*t.Topic) })
	slices.SortFunc(covered, func(a, b kmsg.MetadataResponseTopic) int { return strings.Compare(*a.Topic, *b.Topic) })
	var names []string
	for _, topic := range covered {
		name := *topic.Topic
		brokersOwn := topic.IsInternal || anyCovers(brokerTopics, name)
		switch {
		case !brokersOwn || slices.Contains(p, name):
		case copied != nil && copied(s.Cluster, name):
			s.Continued = append(s.Continued, name)
		default:
			s.LeftOut = append(s.LeftOut, name)
			continue
		}
		s.Topics = append(s.Topics, topic)
		names = append(names, name)
	}
	s.Unmatched = p.Unmatched(names)
	return s, nil
}
