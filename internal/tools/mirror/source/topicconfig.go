package source

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/wal/topics"
)

// topicSetting is one setting as the source describes it.
type topicSetting = kmsg.DescribeConfigsResponseResourceConfig

// MappedConfig is a source topic's settings in wpd's terms.
type MappedConfig struct {
	// Values are what a copy is created with.
	Values topics.Values
	// Effective has Values, and the settings that have wpd's default at the source.
	Effective topics.Values
	// LeftOut are the settings that do not carry over, or only in part, by name.
	LeftOut []LeftOutSetting
	// ContentType is that of a wpd's log; empty if it has none.
	ContentType string

	told topics.Values // Effective, without the values that stand in for the source's
}

// LeftOutSetting is a setting that does not carry over.
type LeftOutSetting struct {
	Name   string `json:"name"`
	Value  string `json:"value"`
	Reason string `json:"reason"`
}

// pinnedSettings are set on a copy even if they have wpd's default, so that its cluster's defaults for new topics do not apply.
var pinnedSettings = []string{topics.CleanupPolicy, "retention.ms", "retention.bytes", topics.MessageBytes, topics.TimestampType, "compression.type"}

// localSettings are the settings that name brokers or places of the source.
var localSettings = []string{"follower.replication.throttled.replicas", "leader.replication.throttled.replicas", "wpd.zone"}

// mapConfig takes the settings as they take effect at the source, whether the topic or its broker has set them. A setting
// that wpd does not know is listed only if the topic has set it.
func mapConfig(described []topicSetting) MappedConfig {
	m := MappedConfig{Values: make(topics.Values), Effective: make(topics.Values)}
	for _, d := range described {
		if d.Value == nil {
			continue
		}
		value := *d.Value
		setOnTopic := d.Source == kmsg.ConfigSourceDynamicTopicConfig
		known, err := topics.SettingNamed(d.Name)
		switch {
		case slices.Contains(localSettings, d.Name):
			if value != "" {
				m.LeftOut = append(m.LeftOut, LeftOutSetting{d.Name, value, "it names brokers or a zone of the source"})
			}
			continue
		case err != nil:
			if setOnTopic {
				m.LeftOut = append(m.LeftOut, LeftOutSetting{d.Name, value, "wpd has no such setting"})
			}
			continue
		}
		if err := m.Effective.Set(d.Name, translate(d.Name, value)); err != nil {
			m.LeftOut = append(m.LeftOut, LeftOutSetting{d.Name, value, err.Error()})
			continue
		}
		if setOnTopic || slices.Contains(pinnedSettings, d.Name) || m.Effective[d.Name] != known.Default {
			m.Values[d.Name] = m.Effective[d.Name]
		}
	}
	m.told = maps.Clone(m.Effective)
	m.keepWhereUnknown()
	if warning := m.Values.Warning(); warning != "" {
		m.LeftOut = append(m.LeftOut, LeftOutSetting{topics.MessageBytes, m.Values[topics.MessageBytes], warning})
	}
	slices.SortFunc(m.LeftOut, func(a, b LeftOutSetting) int { return strings.Compare(a.Name, b.Name) })
	return m
}

// topicsPerRequest keeps a response at about a megabyte.
const topicsPerRequest = 500

// DescribedConfig is the settings of one topic, or why the source does not give them.
type DescribedConfig struct {
	MappedConfig
	Err error
}

// DescribeConfigs asks the source for the settings of topics. The result has an element for each name. Errors: *Error.
func DescribeConfigs(ctx context.Context, client kmsg.Requestor, names []string) (map[string]DescribedConfig, error) {
	all := make(map[string]DescribedConfig, len(names))
	for _, name := range names {
		all[name] = DescribedConfig{Err: fmt.Errorf("the source did not describe the settings of %s", name)}
	}
	err := describeEach(ctx, client, names, nil, func(r resource) {
		d := DescribedConfig{Err: errorOf(r)}
		if d.Err == nil {
			d.MappedConfig = mapConfig(r.Configs)
		}
		all[r.ResourceName] = d
	})
	if err != nil {
		return nil, err
	}
	return all, addLogConfigs(ctx, client, all)
}

type resource = kmsg.DescribeConfigsResponseResource

// describeEach calls take with the answer for each topic. With nil settings, it asks for all.
func describeEach(ctx context.Context, client kmsg.Requestor, names, settings []string, take func(resource)) error {
	for some := range slices.Chunk(names, topicsPerRequest) {
		request := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range some {
			asked := kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: settings}
			request.Resources = append(request.Resources, asked)
		}
		response, err := request.RequestWith(ctx, client)
		if err != nil {
			return &Error{Err: fmt.Errorf("read the settings of the source's topics: %w", err)}
		}
		for _, r := range response.Resources {
			take(r)
		}
	}
	return nil
}

func errorOf(r resource) error {
	if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
		return fmt.Errorf("read the settings of %s at the source, which needs DescribeConfigs on it: %w", r.ResourceName, err)
	}
	return nil
}
