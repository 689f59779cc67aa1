package server

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/logsettings"
	"github.com/wpd-io/wpd/wal/topics"
)

// partitionsAtOnce bounds the logs that one GetTopic asks about at a time.
const partitionsAtOnce = 16

// topicService is wpd.log.v1.TopicService.
type topicService struct {
	logv1.UnimplementedTopicServiceServer
	logs   logservice.Router
	topics topics.Admin
}

// kafkaName returns the topic that a request names. The call's rule has checked the name as a
// log's, so a name that stands for another log is refused.
func kafkaName(log string) (string, error) {
	name, ok := topics.NameOf(log)
	if ok {
		return name, nil
	}
	if _, err := topics.LogName(name); err != nil {
		return "", err
	}
	return "", fmt.Errorf("%w %q: write a slash where Kafka has two dots, and no dot before a slash", topics.ErrName, log)
}

// topicTo returns nil for nil.
func topicTo(ctx context.Context, t *topics.Topic) *logv1.Topic {
	if t == nil {
		return nil
	}
	m := &logv1.Topic{
		Name: t.Log, KafkaName: t.Name, Id: uint64(t.Partitions[0].Log), Partitions: uint32(len(t.Partitions)),
		Config: rpc.ConfigTo(t.Config.LogConfig), ConfigVersion: t.Version, CreatedMicros: t.Created.UnixMicro(),
		Importing: t.Importing, ImportSource: t.ImportSource,
	}
	if s := t.Mirror; s != nil {
		m.Mirror = &logv1.MirrorState{Overrides: s.Overrides, StopCause: s.StopCause, StopReason: s.StopReason, Warnings: s.Warnings}
	}
	if t.Origin.Log != 0 {
		m.ForkOf = &logv1.TopicOrigin{Id: uint64(t.Origin.Log)}
		if auth.From(ctx).Sees(t.Origin.Name) {
			m.ForkOf.Name = t.Origin.Name
			m.ForkOf.Deleted = t.OriginDeleted
		}
	}
	v, inherited := topics.OwnValues(t.Config), topics.InheritedValues(t.Config)
	maps.Copy(v, inherited)
	m.Settings = settingsTo(v)
	for _, s := range m.Settings {
		_, s.Inherited = inherited[s.Name]
	}
	return m
}

// changeTopicConfig applies a request. Only a new topic gets defaults.
func changeTopicConfig(c *topics.Config, defaults topics.Defaults, config *logv1.LogConfig, settings []*logv1.TopicSetting) (err error) {
	older := config != nil && config.Compaction == nil // the client does not know these settings
	if config != nil {
		next := rpc.ConfigFrom(config)
		next.Encrypt = next.Encrypt || c.Encrypt
		logsettings.Inherited(config).Copy(&next, c.LogConfig)
		c.SetLogConfig(next)
	}
	if c.RetentionAge < 0 { // Store would take it for no limit
		return fmt.Errorf("%w: the retention age is negative", api.ErrInvalid)
	}
	v := topics.OwnValues(*c)
	c.Inherit(defaults)
	for _, s := range settings {
		switch {
		case s.Value != nil:
			err = v.Set(s.GetName(), s.GetValue())
		case s.GetInherited():
			err = v.Reset(s.GetName())
		default: // released clients remove a limit in this way, and must not get the cluster's in its place
			err = v.ResetToBuiltIn(*c, s.GetName())
		}
		if err != nil {
			return err
		}
	}
	v.StoreOwn(c)
	if older { // it tells its user that the policy compact keeps everything
		*c = c.WithoutCleaning()
	}
	return nil
}

// describe returns a topic. Unless id is 0, the topic must have that id.
func (s *topicService) describe(ctx context.Context, log string, id uint64) (*topics.Topic, error) {
	name, err := kafkaName(log)
	if err != nil {
		return nil, err
	}
	t, err := s.topics.Describe(ctx, name)
	if err == nil && id != 0 && id != uint64(t.Partitions[0].Log) {
		return nil, fmt.Errorf("topic %q with id %d: %w; another topic has its name", name, id, api.ErrNotFound)
	}
	return t, err
}

func (s *topicService) CreateTopic(ctx context.Context, r *logv1.CreateTopicRequest) (*logv1.CreateTopicResponse, error) {
	name, err := kafkaName(r.GetName())
	if err != nil {
		return nil, err
	}
	defaults, err := s.topics.Defaults(ctx)
	if err != nil {
		return nil, err
	}
	var c topics.Config
	if err := changeTopicConfig(&c, defaults, r.GetConfig(), r.GetSettings()); err != nil {
		return nil, err
	}
	t, err := s.topics.Create(ctx, name, cmp.Or(int(r.GetPartitions()), defaults.Partitions()), c, false)
	return &logv1.CreateTopicResponse{Topic: topicTo(ctx, t)}, err
}

func (s *topicService) GetTopic(ctx context.Context, r *logv1.GetTopicRequest) (*logv1.GetTopicResponse, error) {
	t, err := s.describe(ctx, r.GetName(), 0)
	if err != nil {
		return nil, err
	}
	answer := &logv1.GetTopicResponse{Topic: topicTo(ctx, t), Partitions: make([]*logv1.Partition, len(t.Partitions))}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(partitionsAtOnce)
	for i, p := range t.Partitions {
		g.Go(func() error {
			info, err := s.logs.Info(ctx, p.Log, api.WithSizes)
			m := &logv1.Partition{Log: p.Name, LogId: uint64(p.Log), FirstLsn: uint64(info.First), TailLsn: uint64(info.Tail), Bytes: info.Bytes, Writer: info.Writer}
			m.Cleaning, m.ForkLsn = rpc.LogTo(info).GetCleaning(), uint64(info.Fork.At)
			m.TailUnconfirmed = info.TailUnconfirmed
			if len(info.Holds) > 0 {
				m.LowestHold = rpc.HoldTo(slices.MinFunc(info.Holds, func(a, b api.Hold) int { return cmp.Compare(a.From, b.From) }))
			}
			answer.Partitions[i] = m
			return err
		})
	}
	return answer, g.Wait()
}

func (s *topicService) ListTopics(ctx context.Context, r *logv1.ListTopicsRequest) (*logv1.ListTopicsResponse, error) {
	answer, bytes := &logv1.ListTopicsResponse{}, 0
	listing := topics.Listing{Prefix: r.GetPrefix(), After: r.GetAfter(), Confirmed: !r.GetAllowStale()}
	err := s.topics.Walk(ctx, listing, func(t *topics.Topic) bool {
		if auth.From(ctx).Sees(t.Log) {
			m := topicTo(ctx, t)
			answer.Topics = append(answer.Topics, m)
			bytes += proto.Size(m)
		}
		return bytes < pageBytes
	})
	return answer, err
}

func (s *topicService) ConfigureTopic(ctx context.Context, r *logv1.ConfigureTopicRequest) (*logv1.ConfigureTopicResponse, error) {
	name, err := kafkaName(r.GetName())
	if err != nil {
		return nil, err
	}
	t, err := s.topics.Configure(ctx, name, s.changeOf(ctx, r), false)
	return &logv1.ConfigureTopicResponse{Topic: topicTo(ctx, t)}, err
}

// changeOf returns what a request does to its topic's configuration.
func (s *topicService) changeOf(ctx context.Context, r *logv1.ConfigureTopicRequest) func(*topics.Config) error {
	return func(c *topics.Config) error {
		// This is at least as new as c. If it is newer, Configure fails.
		now, err := s.describe(ctx, r.GetName(), r.GetId())
		if err != nil {
			return err
		}
		if want := r.GetConfigVersion(); want != 0 && want != now.Version {
			return &api.StaleError{What: "config version", Have: want, Want: now.Version}
		}
		return changeTopicConfig(c, nil, r.GetConfig(), r.GetSettings())
	}
}

func (s *topicService) GrowTopic(ctx context.Context, r *logv1.GrowTopicRequest) (*logv1.GrowTopicResponse, error) {
	name, err := kafkaName(r.GetName())
	if err != nil {
		return nil, err
	}
	t, err := s.topics.Grow(ctx, name, int(r.GetPartitions()), false)
	return &logv1.GrowTopicResponse{Topic: topicTo(ctx, t)}, err
}

func (s *topicService) DeleteTopic(ctx context.Context, r *logv1.DeleteTopicRequest) (*logv1.DeleteTopicResponse, error) {
	t, err := s.describe(ctx, r.GetName(), r.GetId())
	if err != nil {
		return nil, err
	}
	if r.GetErase() {
		return &logv1.DeleteTopicResponse{}, s.topics.Erase(ctx, t)
	}
	return &logv1.DeleteTopicResponse{}, s.topics.Delete(ctx, t.Name)
}
