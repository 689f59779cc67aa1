package client

import (
	"context"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

func topicsOf(c *conn) logv1.TopicServiceClient { return logv1.NewTopicServiceClient(c) }

// CreateTopic creates all partitions of a topic. Errors: ErrExists, ErrInvalid, *LimitError.
func (a *Admin) CreateTopic(ctx context.Context, r *logv1.CreateTopicRequest) (*logv1.Topic, error) {
	m, err := ask(ctx, poolOf(a.pool), nonIdempotent, r, topicsOf, logv1.TopicServiceClient.CreateTopic)
	return m.GetTopic(), err
}

// Topic returns a topic, and its partitions by number. Errors: ErrNotFound, ErrInvalid.
func (a *Admin) Topic(ctx context.Context, name string) (*logv1.Topic, []*logv1.Partition, error) {
	m, err := ask(ctx, poolOf(a.pool), idempotent, &logv1.GetTopicRequest{Name: sendable(name)}, topicsOf, logv1.TopicServiceClient.GetTopic)
	return m.GetTopic(), m.GetPartitions(), err
}

// FirstLog returns the name of the first log that has a prefix; "" if there is none. Not every log is a
// topic: Kafka has no name for the log a..b, because its topic a..b is the log a/b.
func (a *Admin) FirstLog(ctx context.Context, prefix string) (string, error) {
	q := &logv1.ListLogsRequest{Prefix: sendable(prefix), Limit: 1, AllowStale: true}
	m, err := askLog(ctx, poolOf(a.pool), idempotent, q, logv1.LogServiceClient.ListLogs)
	if len(m.GetLogs()) == 0 {
		return "", err
	}
	return m.GetLogs()[0].GetName(), err
}

// Topics returns all topics whose names have the request's prefix, by name. Without AllowStale, it fails with
// ErrUnavailable if no leader confirms the list.
func (a *Admin) Topics(ctx context.Context, q *logv1.ListTopicsRequest) (all []*logv1.Topic, _ error) {
	r := proto.CloneOf(q)
	r.Prefix = sendable(r.GetPrefix())
	for {
		m, err := ask(ctx, poolOf(a.pool), listing, r, topicsOf, logv1.TopicServiceClient.ListTopics)
		if err != nil || len(m.GetTopics()) == 0 {
			return all, err
		}
		for _, t := range m.GetTopics() {
			if t.GetName() <= r.After {
				return nil, protocolErrorf("topics that are not in order")
			}
			all, r.After = append(all, t), t.GetName()
		}
	}
}

// ConfigureTopic changes all partitions of a topic. Errors: ErrNotFound, ErrInvalid, *StaleError,
// *LimitError.
func (a *Admin) ConfigureTopic(ctx context.Context, r *logv1.ConfigureTopicRequest) (*logv1.Topic, error) {
	m, err := ask(ctx, poolOf(a.pool), nonIdempotent, r, topicsOf, logv1.TopicServiceClient.ConfigureTopic)
	return m.GetTopic(), err
}

// GrowTopic raises the number of a topic's partitions. Errors: ErrNotFound, ErrInvalid, *LimitError.
func (a *Admin) GrowTopic(ctx context.Context, name string, partitions uint32) (*logv1.Topic, error) {
	m, err := ask(ctx, poolOf(a.pool), nonIdempotent, &logv1.GrowTopicRequest{Name: sendable(name), Partitions: partitions}, topicsOf, logv1.TopicServiceClient.GrowTopic)
	return m.GetTopic(), err
}

// DeleteTopic deletes a topic, which must have that id unless id is 0. Errors: ErrNotFound, *HeldError.
func (a *Admin) DeleteTopic(ctx context.Context, name string, id uint64) error {
	_, err := ask(ctx, poolOf(a.pool), nonIdempotent, &logv1.DeleteTopicRequest{Name: sendable(name), Id: id}, topicsOf, logv1.TopicServiceClient.DeleteTopic)
	return err
}

// EraseTopic is DeleteTopic, and destroys the topic's key too. Further errors: those of logservice.Catalog.Erase.
func (a *Admin) EraseTopic(ctx context.Context, name string, id uint64) error {
	_, err := ask(ctx, poolOf(a.pool), nonIdempotent, &logv1.DeleteTopicRequest{Name: sendable(name), Id: id, Erase: true}, topicsOf, logv1.TopicServiceClient.DeleteTopic)
	return err
}

func topicForksOf(c *conn) logv1.TopicForkServiceClient { return logv1.NewTopicForkServiceClient(c) }

// ForkTopic forks all partitions of a topic. After ErrUncertain, the same request with IfNotExists completes it.
// Further errors: ErrNotFound, ErrExists, ErrInvalid, ErrForbidden, *LimitError.
func (a *Admin) ForkTopic(ctx context.Context, r *logv1.ForkTopicRequest) (*logv1.ForkTopicResponse, error) {
	return ask(ctx, poolOf(a.pool), nonIdempotent, r, topicForksOf, logv1.TopicForkServiceClient.ForkTopic)
}
