package kafka

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/topics"
)

// To Kafka's tools, the cluster's defaults for new topics are the settings of the broker with the empty name.

// defaultNamed returns the default that a broker's setting holds.
func defaultNamed(setting string) (name string, ok bool) {
	for name, ofBroker := range topics.BrokerNames {
		if ofBroker == setting {
			return name, true
		}
	}
	return "", false
}

// newTopicConfig returns the configuration of a topic that is created with some settings of its own.
func newTopicConfig(d topics.Defaults, own topics.Values) (c topics.Config) {
	c.Inherit(d)
	own.StoreOwn(&c)
	return c
}

// describeDefaults returns the broker's settings that hold a default, whether the cluster has set it or not.
func (h *adminHandler) describeDefaults(d topics.Defaults) (all []describedConfig) {
	add := func(name string, kind kmsg.ConfigType, builtIn string) {
		described := describedConfig{Name: topics.BrokerNames[name], Value: &builtIn, Source: kmsg.ConfigSourceStaticBrokerConfig, ConfigType: kind}
		if value, set := d[name]; set {
			described.Value = &value
			described.Source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
		}
		all = append(all, described)
	}
	add(topics.NumPartitions, kmsg.ConfigTypeInt, strconv.Itoa(h.partitions))
	add(topics.MinInSync, kmsg.ConfigTypeInt, "1") // a topic's has another type
	for _, s := range topics.Settings {
		if _, has := topics.BrokerNames[s.Name]; has && s.Name != topics.MinInSync {
			add(s.Name, configTypes[s.Kind], s.Default)
		}
	}
	return all
}

// changesDefaults reports whether a request for a broker's settings concerns the defaults.
func changesDefaults(asked alteredResource, o alterOptions) bool {
	if asked.ResourceType != kmsg.ConfigResourceTypeBroker || asked.ResourceName != "" {
		return false
	}
	return o.replace || slices.ContainsFunc(asked.Configs, func(c alteredSetting) bool {
		_, known := defaultNamed(c.Name)
		return known || c.Op != kmsg.IncrementalAlterConfigOpDelete
	})
}

func (h *adminHandler) alterDefaults(ctx context.Context, r *request, changes []alteredSetting, o alterOptions) error {
	return r.audited("broker", "default", func(call *auth.Call) error {
		if o.checkOnly {
			call.Audit("validate_only", true)
		}
		if !call.IsAdmin() {
			return refuse(kerr.ClusterAuthorizationFailed, "changing the defaults for new topics needs the permission admin:*")
		}
		ctx := auth.With(changelog.WithOrigin(ctx, "kafka", r.conn.peer), call)
		_, err := h.topics.ChangeDefaults(ctx, func(d topics.Defaults) error {
			if o.replace {
				clear(d)
			}
			for change, twice := range distinct(changes, func(c alteredSetting) string { return c.Name }) {
				if twice {
					return refuse(kerr.InvalidRequest, "the request changes %.100q more than once", change.Name)
				}
				if err := changeDefault(d, change); err != nil {
					return err
				}
			}
			call.Audit("settings", d)
			return nil
		}, o.checkOnly)
		return asConfigError(err)
	})
}

func changeDefault(d topics.Defaults, change alteredSetting) error {
	name, known := defaultNamed(change.Name)
	switch {
	case change.Op == kmsg.IncrementalAlterConfigOpDelete:
		delete(d, name)
		return nil
	case !known:
		all := strings.Join(slices.Sorted(maps.Values(topics.BrokerNames)), ", ")
		return refuse(kerr.InvalidConfig, "%.100q cannot be set for the cluster; want one of %s", change.Name, all)
	case change.Value == nil:
		return refuse(kerr.InvalidRequest, "%s has no value", change.Name)
	case change.Op == kmsg.IncrementalAlterConfigOpSet:
		return d.Set(name, *change.Value)
	case name == topics.NumPartitions:
		return refuse(kerr.InvalidConfig, "%s is no list: set it, or delete it", name)
	}
	return changeSetting(topics.Values(d), change.Op, name, change.Value)
}

// createDefault creates a topic for a client that has only named it.
func (h *metadataHandler) createDefault(ctx context.Context, name string) (*topics.Topic, error) {
	d, err := h.topics.Defaults(ctx)
	if err != nil {
		return nil, err
	}
	return h.topics.Create(ctx, name, cmp.Or(d.Partitions(), h.partitions), newTopicConfig(d, nil), false)
}
