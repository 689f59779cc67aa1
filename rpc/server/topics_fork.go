package server

import (
	"context"

	"github.com/wpd-io/wpd/internal/security/auth"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/topics"
)

// topicForker is a topicfork.Service.
type topicForker interface {
	Fork(ctx context.Context, source *topics.Topic, name string, r *logv1.ForkTopicRequest) (*topics.Topic, *logv1.ForkTopicResponse, error)
}

// topicForkService is wpd.log.v1.TopicForkService.
type topicForkService struct {
	logv1.UnimplementedTopicForkServiceServer
	topics *topicService
	forker topicForker
}

// ForkTopic checks the permission on the source. The call's rule has checked that on the new name.
func (s *topicForkService) ForkTopic(ctx context.Context, r *logv1.ForkTopicRequest) (*logv1.ForkTopicResponse, error) {
	if err := auth.From(ctx).Allow(auth.Read, r.GetSource()); err != nil {
		return nil, err
	}
	name, err := kafkaName(r.GetName())
	if err != nil {
		return nil, err
	}
	source, err := s.topics.describe(ctx, r.GetSource(), r.GetSourceId())
	if err != nil {
		return nil, err
	}
	fork, answer, err := s.forker.Fork(ctx, source, name, r)
	if err == nil {
		answer.Topic = topicTo(ctx, fork)
	}
	return answer, err
}
