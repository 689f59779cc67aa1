package kafka

import (
	"context"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/auth"
	"github.com/wpd-io/wpd/internal/router/topics"
)

const (
	// describedMax bounds the resources of one DescribeConfigs request, whose response is a
	// thousand times as large.
	describedMax  = 10_000
	describedSize = 4 << 10
)

type describedConfig = kmsg.DescribeConfigsResponseResourceConfig

func describeTopic(c topics.Config) []describedConfig {
	v := valuesOf(c)
	all := make([]describedConfig, len(settings))
	for i := range settings {
		s := &settings[i]
		all[i] = describedConfig{Name: s.name, Value: &s.standard, IsDefault: true, Source: kmsg.ConfigSourceDefaultConfig, ConfigType: s.kind, Documentation: &s.help}
		if value, ok := v[s.name]; ok {
			all[i].Value, all[i].IsDefault, all[i].Source = &value, false, kmsg.ConfigSourceDynamicTopicConfig
		}
	}
	return all
}

// describeBroker has the settings that tools such as Debezium and Kafka Streams ask for.
func (s *Server) describeBroker(id string) []describedConfig {
	fixed := func(name string, kind kmsg.ConfigType, value string) describedConfig {
		return describedConfig{Name: name, Value: &value, ReadOnly: true, Source: kmsg.ConfigSourceStaticBrokerConfig, ConfigType: kind}
	}
	if id == "" {
		return nil // the cluster's dynamic defaults
	}
	return []describedConfig{
		fixed("auto.create.topics.enable", kmsg.ConfigTypeBoolean, strconv.FormatBool(s.cfg.AutoCreate)),
		fixed("broker.id", kmsg.ConfigTypeInt, id),
		fixed("default.replication.factor", kmsg.ConfigTypeInt, "1"),
		fixed("delete.topic.enable", kmsg.ConfigTypeBoolean, "true"),
		fixed("log.cleanup.policy", kmsg.ConfigTypeList, "delete"),
		fixed("log.message.timestamp.type", kmsg.ConfigTypeString, "CreateTime"),
		fixed("log.retention.bytes", kmsg.ConfigTypeLong, "-1"),
		fixed("log.retention.ms", kmsg.ConfigTypeLong, "-1"),
		fixed("message.max.bytes", kmsg.ConfigTypeInt, strconv.Itoa(fragment.EntryBytesDefault)),
		fixed("min.insync.replicas", kmsg.ConfigTypeInt, "1"),
		fixed("num.partitions", kmsg.ConfigTypeInt, strconv.Itoa(s.cfg.Partitions)),
	}
}

func (s *Server) describeConfigs(ctx context.Context, r *request, req *kmsg.DescribeConfigsRequest) (*kmsg.DescribeConfigsResponse, error) {
	if err := r.response.take(ctx, min(len(req.Resources), describedMax)*describedSize); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resp := kmsg.NewPtrDescribeConfigsResponse()
	for i, asked := range req.Resources {
		out := kmsg.DescribeConfigsResponseResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
		var err error
		switch {
		case i >= describedMax:
			err = refuse(kerr.InvalidRequest, "a request can describe at most %d resources", describedMax)
		case asked.ResourceType == kmsg.ConfigResourceTypeTopic:
			var t *topics.Topic
			// The first call brings this node's metadata up to date for the others.
			if t, err = r.topic(ctx, auth.Any, asked.ResourceName); err == nil && i == 0 {
				t, err = s.cfg.Topics.Describe(ctx, asked.ResourceName)
			}
			if err == nil {
				out.Configs = describeTopic(t.Config)
			}
		case asked.ResourceType == kmsg.ConfigResourceTypeBroker:
			out.Configs = s.describeBroker(asked.ResourceName)
		default:
			err = refuse(kerr.InvalidRequest, "only topics and brokers have settings, not resources of type %s", asked.ResourceType)
		}
		out.ErrorCode, out.ErrorMessage = s.explain(r, err)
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
	return resp, nil
}

// alterConfigs replaces all settings: those that the request leaves out return to their defaults.
func (s *Server) alterConfigs(ctx context.Context, r *request, req *kmsg.AlterConfigsRequest) (*kmsg.AlterConfigsResponse, error) {
	ctx, cancel := adminContext(ctx, 0)
	defer cancel()
	resp := kmsg.NewPtrAlterConfigsResponse()
	for _, asked := range req.Resources {
		out := kmsg.AlterConfigsResponseResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
		out.ErrorCode, out.ErrorMessage = s.explain(r, s.alter(ctx, r, asked.ResourceType, asked.ResourceName, req.ValidateOnly, func(v values) error {
			clear(v)
			for _, c := range asked.Configs {
				if err := v.change(kmsg.IncrementalAlterConfigOpSet, c.Name, c.Value); err != nil {
					return err
				}
			}
			return nil
		}))
		resp.Resources = append(resp.Resources, out)
	}
	return resp, nil
}

func (s *Server) incrementalAlterConfigs(ctx context.Context, r *request, req *kmsg.IncrementalAlterConfigsRequest) (*kmsg.IncrementalAlterConfigsResponse, error) {
	ctx, cancel := adminContext(ctx, 0)
	defer cancel()
	resp := kmsg.NewPtrIncrementalAlterConfigsResponse()
	for _, asked := range req.Resources {
		out := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
		out.ErrorCode, out.ErrorMessage = s.explain(r, s.alter(ctx, r, asked.ResourceType, asked.ResourceName, req.ValidateOnly, func(v values) error {
			for _, c := range asked.Configs {
				if err := v.change(c.Op, c.Name, c.Value); err != nil {
					return err
				}
			}
			return nil
		}))
		resp.Resources = append(resp.Resources, out)
	}
	return resp, nil
}

func (s *Server) alter(ctx context.Context, r *request, kind kmsg.ConfigResourceType, name string, checkOnly bool, change func(values) error) error {
	if kind != kmsg.ConfigResourceTypeTopic {
		return refuse(kerr.InvalidRequest, "only a topic's settings can be changed; a node's are in its configuration")
	}
	return r.administer(ctx, auth.Admin, name, checkOnly, func(ctx context.Context, call *auth.Call) error {
		_, err := s.cfg.Topics.Configure(ctx, name, func(c *topics.Config) error {
			v := valuesOf(*c)
			if err := change(v); err != nil {
				return err
			}
			call.Audit("settings", v)
			v.store(c)
			return nil
		}, checkOnly)
		return asConfigError(err)
	})
}
