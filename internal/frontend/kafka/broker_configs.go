package kafka

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/wal/topics"
)

// fixedDefaults has the broker's setting that holds the default of a topic's, where the cluster cannot change that.
var fixedDefaults = map[string]string{
	"message.format.version":         "log.message.format.version",
	"unclean.leader.election.enable": "unclean.leader.election.enable",
}

// fixed describes a setting that only a node's configuration changes.
func fixed(name string, kind kmsg.ConfigType, value string) describedConfig {
	return describedConfig{Name: name, Value: &value, ReadOnly: true, Source: kmsg.ConfigSourceStaticBrokerConfig, ConfigType: kind}
}

func inUnits(d, unit time.Duration) string { return strconv.FormatInt(int64(d/unit), 10) }

// groupConfigs returns the settings of any group. They are the broker's.
func (h *adminHandler) groupConfigs() []describedConfig {
	groups := h.groups.Settings()
	return []describedConfig{
		fixed("consumer.heartbeat.interval.ms", kmsg.ConfigTypeInt, inUnits(groups.Heartbeat, time.Millisecond)),
		fixed("consumer.session.timeout.ms", kmsg.ConfigTypeInt, inUnits(groups.Session, time.Millisecond)),
	}
}

// describeBroker has the settings that tools such as Debezium, Kafka Streams and web consoles ask for.
func (h *adminHandler) describeBroker(id string, d topics.Defaults) ([]describedConfig, error) {
	defaults := h.describeDefaults(d)
	if id == "" {
		return slices.DeleteFunc(defaults, func(c describedConfig) bool { return c.Source != kmsg.ConfigSourceDynamicDefaultBrokerConfig }), nil
	}
	number, err := strconv.ParseInt(id, 10, 32)
	if err != nil {
		return nil, refuse(kerr.InvalidRequest, "the broker's id is %.100q; want a number", id)
	}
	layout, groups := h.topics.Layout(nil), h.groups.Settings()
	all := []describedConfig{
		fixed("authorizer.class.name", kmsg.ConfigTypeString, ""),
		fixed("auto.create.topics.enable", kmsg.ConfigTypeBoolean, strconv.FormatBool(h.autoCreate)),
		fixed("broker.id", kmsg.ConfigTypeInt, id),
		fixed("default.replication.factor", kmsg.ConfigTypeInt, strconv.Itoa(layout.Factor(newTopicConfig(d, nil)))),
		fixed("delete.topic.enable", kmsg.ConfigTypeBoolean, "true"),
		fixed("group.consumer.heartbeat.interval.ms", kmsg.ConfigTypeInt, inUnits(groups.Heartbeat, time.Millisecond)),
		fixed("group.consumer.session.timeout.ms", kmsg.ConfigTypeInt, inUnits(groups.Session, time.Millisecond)),
		fixed("inter.broker.protocol.version", kmsg.ConfigTypeString, "4.1-IV1"), // tools take it for the broker's version
		fixed("log.dirs", kmsg.ConfigTypeString, logDir),
		fixed("node.id", kmsg.ConfigTypeInt, id),
		fixed("offsets.retention.minutes", kmsg.ConfigTypeInt, inUnits(groups.Retention, time.Minute)),
		fixed("process.roles", kmsg.ConfigTypeList, "broker"),
		fixed("replica.selector.class", kmsg.ConfigTypeString, "org.apache.kafka.common.replica.RackAwareReplicaSelector"),
	}
	for _, b := range layout.Brokers {
		if b.ID == int32(number) && b.Zone != "" {
			all = append(all, fixed("broker.rack", kmsg.ConfigTypeString, b.Zone))
		}
	}
	for _, setting := range topics.Settings {
		if name, ok := fixedDefaults[setting.Name]; ok {
			all = append(all, fixed(name, configTypes[setting.Kind], setting.Default))
		}
	}
	all = append(all, defaults...)
	slices.SortFunc(all, func(a, b describedConfig) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}
