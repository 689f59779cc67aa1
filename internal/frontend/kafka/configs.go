package kafka

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/topics"
)

const (
	// describedMax bounds the resources of one DescribeConfigs request, whose response is a
	// thousand times as large.
	describedMax  = 10_000
	describedSize = 8 << 10
)

type describedConfig = kmsg.DescribeConfigsResponseResourceConfig

var configTypes = map[topics.Kind]kmsg.ConfigType{
	topics.KindString: kmsg.ConfigTypeString, topics.KindBoolean: kmsg.ConfigTypeBoolean, topics.KindInt: kmsg.ConfigTypeInt,
	topics.KindLong: kmsg.ConfigTypeLong, topics.KindDouble: kmsg.ConfigTypeDouble, topics.KindList: kmsg.ConfigTypeList,
}

// changeSetting applies one operation of IncrementalAlterConfigs.
func changeSetting(v topics.Values, op kmsg.IncrementalAlterConfigOp, name string, value *string) error {
	s, err := topics.SettingNamed(name)
	switch {
	case name == topics.ReplicationFactor:
		return refuse(kerr.InvalidConfig, "%s is for wpd topic; Kafka's clients change the factor with a reassignment", name)
	case op == kmsg.IncrementalAlterConfigOpDelete:
		delete(v, name) // as in Kafka, also an unknown one: MirrorMaker unsets all that its source knows
		return nil
	case err != nil:
		return err
	case op < 0 || op > kmsg.IncrementalAlterConfigOpSubtract:
		return refuse(kerr.InvalidRequest, "%s: the operation is %d; want 0 to 3", name, op)
	case value == nil:
		return refuse(kerr.InvalidConfig, "%s has no value", name)
	case op == kmsg.IncrementalAlterConfigOpSet:
		return v.Set(name, *value)
	case s.Kind != topics.KindList:
		return refuse(kerr.InvalidConfig, "%s is no list: set it, or delete it", name)
	}
	old, set := v[name]
	if !set {
		old = s.Default
	}
	if op == kmsg.IncrementalAlterConfigOpAppend {
		return v.Set(name, strings.Trim(old+","+*value, ","))
	}
	list := strings.Split(old, ",")
	for item := range strings.SplitSeq(*value, ",") {
		list = slices.DeleteFunc(list, func(x string) bool { return x == strings.TrimSpace(item) })
	}
	return v.Set(name, strings.Join(list, ","))
}

// describeTopic leaves out the replication factor and a pause of retention. A tool would take them for settings that it must unset.
func describeTopic(c topics.Config) []describedConfig {
	v, inherited := topics.OwnValues(c), topics.InheritedValues(c)
	delete(v, topics.ReplicationFactor)
	delete(v, topics.PausedUntil)
	all := make([]describedConfig, 0, len(topics.Settings))
	for i := range topics.Settings {
		s := &topics.Settings[i]
		d := describedConfig{Name: s.Name, Value: &s.Default, IsDefault: true, Source: kmsg.ConfigSourceDefaultConfig, ConfigType: configTypes[s.Kind], Documentation: &s.Help}
		if value, ok := v[s.Name]; ok {
			d.Value = &value
			d.IsDefault = false
			d.Source = kmsg.ConfigSourceDynamicTopicConfig
		} else if value, ok := inherited[s.Name]; ok {
			d.Value = &value
			d.Source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
		} else if s.Unlisted {
			continue
		}
		all = append(all, d)
	}
	return all
}

func (h *adminHandler) describeConfigs(ctx context.Context, r *request, req *kmsg.DescribeConfigsRequest) (*kmsg.DescribeConfigsResponse, error) {
	if err := takeMemory(ctx, &r.response, min(len(req.Resources), describedMax)*describedSize); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resp := kmsg.NewPtrDescribeConfigsResponse()
	current := false
	stateAsked := make(map[int]*topics.Topic)
	defaults := sync.OnceValues(func() (topics.Defaults, error) { return h.topics.Defaults(ctx) })
	for i, asked := range req.Resources {
		out := kmsg.DescribeConfigsResponseResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
		var err error
		switch {
		case i >= describedMax:
			err = refuse(kerr.InvalidRequest, "a request can describe at most %d resources", describedMax)
		case asked.ResourceType == kmsg.ConfigResourceTypeTopic:
			var t *topics.Topic
			// One call brings this node's metadata up to date for the others.
			if t, err = r.topic(ctx, auth.Any, asked.ResourceName); err == nil && !current {
				current = true
				t, err = h.topics.Describe(ctx, asked.ResourceName)
			}
			if err == nil {
				out.Configs = describeTopic(t.Config)
			}
			if err == nil && len(asked.ConfigNames) > 0 {
				out.Configs = append(out.Configs, describeLogConfig(t.Config)...)
			}
			if err == nil && slices.Contains(asked.ConfigNames, topics.LogState) {
				if err = allow(r.call, auth.Read, asked.ResourceName); err == nil {
					stateAsked[i] = t
				}
			}
		case asked.ResourceType == kmsg.ConfigResourceTypeBroker:
			var d topics.Defaults
			if d, err = defaults(); err == nil {
				out.Configs, err = h.describeBroker(asked.ResourceName, d)
			}
		case asked.ResourceType == kmsg.ConfigResourceTypeGroupConfig:
			out.Configs = h.groupConfigs()
		default:
			err = refuse(kerr.InvalidRequest, "only topics, brokers and groups have settings, not resources of type %s", asked.ResourceType)
		}
		out.ErrorCode, out.ErrorMessage = r.explain(err)
		if len(asked.ConfigNames) > 0 {
			out.Configs = slices.DeleteFunc(out.Configs, func(c describedConfig) bool { return !slices.Contains(asked.ConfigNames, c.Name) })
		}
		for j := range out.Configs {
			c := &out.Configs[j]
			if req.IncludeSynonyms {
				c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{{Name: c.Name, Value: c.Value, Source: c.Source}}
			}
			if !req.IncludeDocumentation {
				c.Documentation = nil
			}
		}
		resp.Resources = append(resp.Resources, out)
	}
	h.addLogStates(ctx, r, resp, stateAsked)
	return resp, nil
}

// listConfigResources lists the topics and brokers. Version 0 asks only for subscriptions to clients' metrics.
func (h *adminHandler) listConfigResources(ctx context.Context, r *request, req *kmsg.ListConfigResourcesRequest) (*kmsg.ListConfigResourcesResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	all, err := r.visibleTopics(ctx)
	resp := &kmsg.ListConfigResourcesResponse{ErrorCode: r.code(err)}
	kinds := slices.Compact(slices.Sorted(slices.Values(req.ResourceTypes)))
	add := func(kind kmsg.ConfigResourceType, name string) {
		if req.Version > 0 && (len(kinds) == 0 || slices.Contains(kinds, int8(kind))) {
			resp.ConfigResources = append(resp.ConfigResources, kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: int8(kind)})
		}
	}
	for _, t := range all {
		add(kmsg.ConfigResourceTypeTopic, t.Name)
	}
	for _, b := range r.layout().Brokers {
		add(kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(b.ID)))
	}
	return resp, nil
}

type (
	alteredResource = kmsg.IncrementalAlterConfigsRequestResource
	alteredSetting  = kmsg.IncrementalAlterConfigsRequestResourceConfig
)

// alterConfigs replaces all settings: those that the request leaves out return to their defaults.
func (h *adminHandler) alterConfigs(ctx context.Context, r *request, req *kmsg.AlterConfigsRequest) (*kmsg.AlterConfigsResponse, error) {
	all := make([]alteredResource, len(req.Resources))
	for i, asked := range req.Resources {
		all[i] = alteredResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
		for _, c := range asked.Configs {
			all[i].Configs = append(all[i].Configs, alteredSetting{Name: c.Name, Op: kmsg.IncrementalAlterConfigOpSet, Value: c.Value})
		}
	}
	resp := kmsg.NewPtrAlterConfigsResponse()
	for _, out := range h.alterAll(ctx, r, all, alterOptions{replace: true, checkOnly: req.ValidateOnly}) {
		resp.Resources = append(resp.Resources, kmsg.AlterConfigsResponseResource(out))
	}
	return resp, nil
}

func (h *adminHandler) incrementalAlterConfigs(ctx context.Context, r *request, req *kmsg.IncrementalAlterConfigsRequest) (*kmsg.IncrementalAlterConfigsResponse, error) {
	return &kmsg.IncrementalAlterConfigsResponse{Resources: h.alterAll(ctx, r, req.Resources, alterOptions{checkOnly: req.ValidateOnly})}, nil
}

type alterOptions struct{ replace, checkOnly bool }

func (h *adminHandler) alterAll(ctx context.Context, r *request, all []alteredResource, o alterOptions) (results []kmsg.IncrementalAlterConfigsResponseResource) {
	ctx, cancel := adminContext(ctx, 0)
	defer cancel()
	for asked, twice := range distinct(all, func(a alteredResource) [2]any { return [2]any{a.ResourceType, a.ResourceName} }) {
		out := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
		sets := slices.ContainsFunc(asked.Configs, func(c alteredSetting) bool { return c.Op != kmsg.IncrementalAlterConfigOpDelete })
		var err error
		switch {
		case changesDefaults(asked, o) && twice:
			err = refuse(kerr.InvalidRequest, "the request names the cluster's defaults more than once")
		case changesDefaults(asked, o):
			err = h.alterDefaults(ctx, r, asked.Configs, o)
		case asked.ResourceType == kmsg.ConfigResourceTypeBroker && !sets: // none is set; kafka-reassign-partitions unsets its throttles
		case asked.ResourceType != kmsg.ConfigResourceTypeTopic:
			err = refuse(kerr.InvalidRequest, "only a topic's settings and the cluster's defaults (--entity-default) can be changed; a node's are in its configuration")
		case twice:
			err = errTwice
		default:
			err = h.alter(ctx, r, asked.ResourceName, asked.Configs, o)
		}
		out.ErrorCode, out.ErrorMessage = r.explain(err)
		results = append(results, out)
	}
	return results
}

func (h *adminHandler) alter(ctx context.Context, r *request, name string, changes []alteredSetting, o alterOptions) error {
	return h.administer(ctx, r, auth.Admin, name, o.checkOnly, func(ctx context.Context, call *auth.Call) error {
		_, err := h.topics.Configure(ctx, name, func(c *topics.Config) error {
			v, inherited := topics.OwnValues(*c), topics.InheritedValues(*c)
			if o.replace {
				maps.DeleteFunc(v, func(key, _ string) bool { return key != topics.ReplicationFactor && key != topics.PausedUntil })
			}
			for change, twice := range distinct(changes, func(c alteredSetting) string { return c.Name }) {
				if twice {
					return refuse(kerr.InvalidRequest, "the request changes %.100q more than once", change.Name)
				}
				if change.Value == nil && change.Op != kmsg.IncrementalAlterConfigOpDelete { // CreateTopics has another code for it
					return refuse(kerr.InvalidRequest, "%.100q has no value", change.Name)
				}
				if list, ok := inherited[change.Name]; ok { // an operation on a list begins with the value in effect
					v[change.Name] = list
				}
				if err := changeSetting(v, change.Op, change.Name, change.Value); err != nil {
					return err
				}
			}
			call.Audit("settings", v)
			r.warnOfSettings(name, v)
			v.StoreOwn(c)
			return nil
		}, o.checkOnly)
		return asConfigError(err)
	})
}

// warnOfSettings logs what a topic's settings promise and wpd cannot keep. A refusal would stop tools
// such as MirrorMaker, which copy the settings of topics whose records may all be small.
func (r *request) warnOfSettings(topic string, v topics.Values) {
	if warning := v.Warning(); warning != "" {
		r.warn(warning, "topic", topic)
	}
}
