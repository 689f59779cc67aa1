package source

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/wal/topics"
)

// fromWpd reports whether the source is wpd, whose topics are logs that have more than Kafka's clients see.
func (m MappedConfig) fromWpd() bool {
	_, told := m.told["wpd.durability"]
	return told
}

// addLogConfigs asks a wpd for what the configurations of its logs have besides Kafka's settings.
func addLogConfigs(ctx context.Context, client kmsg.Requestor, all map[string]DescribedConfig) error {
	var names []string
	for name, d := range all {
		if d.Err == nil && d.fromWpd() {
			names = append(names, name)
		}
	}
	return describeEach(ctx, client, names, []string{topics.LogContentType, topics.LogCleaning}, func(r resource) {
		d := all[r.ResourceName]
		d.Err = errorOf(r)
		d.ContentType, _ = valueOf(r, topics.LogContentType)
		policy := d.Effective[topics.CleanupPolicy]
		if cleans, _ := valueOf(r, topics.LogCleaning); cleans == "false" && strings.Contains(policy, topics.Compact) {
			d.keepUncleaned(policy)
		}
		all[r.ResourceName] = d
	})
}

// keepUncleaned is for a topic that has the policy compact from before wpd cleaned logs, and so keeps every value.
// A new topic with that policy would be cleaned.
func (m *MappedConfig) keepUncleaned(policy string) {
	kept := ""
	if strings.Contains(policy, "delete") {
		kept = "delete"
	}
	m.set(topics.CleanupPolicy, kept)
	m.LeftOut = append(m.LeftOut, LeftOutSetting{topics.CleanupPolicy, policy, fmt.Sprintf("the source does not clean this topic, so the copy gets %q", kept)})
}

func valueOf(r resource, name string) (value string, told bool) {
	for _, c := range r.Configs {
		if c.Name == name && c.Value != nil {
			return *c.Value, true
		}
	}
	return "", false
}

// stateWarnings has the warning for each item of topics.LogState but the term.
var stateWarnings = map[string]string{
	topics.StateExclusive:       "the exclusive writer does not carry over: the promoted copy takes any writer until an exclusive one opens it",
	topics.StateClosed:          "the close over HTTP does not carry over: the promoted copy takes appends until it is closed again",
	topics.StateExpiry:          "the expiry does not carry over: the copy does not expire",
	topics.StateSnapshots:       "the snapshots do not carry over: a reader of the copy cannot restore what the source has trimmed behind them",
	topics.StateHolds:           "the holds do not carry over: the copy's retention may delete what they keep",
	topics.StateCursors:         "the cursors do not carry over: set them at the copy with wpd cursor set",
	topics.StateProducers:       "the named producers do not carry over: one that resumes begins at sequence 1, and may append its entries a second time",
	topics.StateProducerExpiry:  "the producer expiry does not carry over: the copy keeps its named producers for ever",
	topics.StateDedicated:       "the dedicated chain does not carry over: the copy shares its chain with other logs",
	topics.StateRetentionPaused: "the pause of retention does not carry over: the copy's retention may delete what it keeps",
}

// AnyLogState is all that topics.LogState can tell, for a source that cannot be asked.
const AnyLogState = "an exclusive writer and its term, a close or an expiry over HTTP, snapshots, holds, cursors and named producers"

// partitionsPerRequest lets the source examine the logs of one request within its timeout.
const partitionsPerRequest = 128

// UncopiedState returns, by topic, warnings about what the logs of a wpd have and their copies will lack. It passes over the
// topics that described lacks. The source has more work with it than with DescribeConfigs.
func UncopiedState(ctx context.Context, client kmsg.Requestor, selected []kmsg.MetadataResponseTopic, described map[string]DescribedConfig) (map[string][]string, error) {
	var requests [][]string
	partitions := 0
	for _, t := range selected {
		if !described[*t.Topic].fromWpd() {
			continue
		}
		if len(requests) == 0 || partitions+len(t.Partitions) > partitionsPerRequest {
			requests = append(requests, nil)
			partitions = 0
		}
		last := len(requests) - 1
		requests[last] = append(requests[last], *t.Topic)
		partitions += len(t.Partitions)
	}
	warnings := make(map[string][]string)
	for _, names := range requests {
		err := describeEach(ctx, client, names, []string{topics.LogState}, func(r resource) { warnings[r.ResourceName] = warningsOf(r) })
		if err != nil {
			return nil, err
		}
	}
	return warnings, nil
}

func warningsOf(r resource) (warnings []string) {
	if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
		return []string{fmt.Sprintf("the source does not tell whether the log has any of these, which do not carry over: %s: %v", AnyLogState, err)}
	}
	state, told := valueOf(r, topics.LogState)
	if !told {
		return []string{"the source's wpd is too old to tell whether the log has any of these, which do not carry over: a content type, " + AnyLogState}
	}
	for item := range strings.FieldsFuncSeq(state, func(r rune) bool { return r == ',' }) {
		switch name, value, _ := strings.Cut(item, "="); {
		case name == topics.StateTerm:
			warnings = append(warnings, fmt.Sprintf("the term %.20s does not carry over: the promoted copy accepts a lower one until a writer opens it with that term", value))
		case stateWarnings[name] != "":
			warnings = append(warnings, stateWarnings[name])
		default:
			warnings = append(warnings, fmt.Sprintf("the log's %.40q does not carry over", item))
		}
	}
	return warnings
}
