package server

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/topics"
)

// topicAtVersion7 is a topics.Admin with one topic.
type topicAtVersion7 struct{ topics.Admin }

func (topicAtVersion7) Describe(context.Context, string) (*topics.Topic, error) {
	return &topics.Topic{Version: 7}, nil
}

func (topicAtVersion7) Configure(_ context.Context, _ string, change func(*topics.Config) error, _ bool) (*topics.Topic, error) {
	return nil, change(new(topics.Config))
}

func TestConfigureTopicNamesTheCurrentVersion(t *testing.T) {
	s := &topicService{topics: topicAtVersion7{}}
	_, err := s.ConfigureTopic(t.Context(), &logv1.ConfigureTopicRequest{Name: "t", ConfigVersion: 5})
	require.ErrorContains(t, err, "config version is at 7, not 5")
}
