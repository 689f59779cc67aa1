package client

import (
	"context"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

func topicDefaultsOf(c *conn) logv1.TopicDefaultsServiceClient {
	return logv1.NewTopicDefaultsServiceClient(c)
}

// TopicDefaults returns the cluster's defaults for new topics, by name.
func (a *Admin) TopicDefaults(ctx context.Context) ([]*logv1.TopicSetting, error) {
	m, err := ask(ctx, poolOf(a.pool), idempotent, &logv1.GetTopicDefaultsRequest{}, topicDefaultsOf, logv1.TopicDefaultsServiceClient.GetTopicDefaults)
	return m.GetDefaults(), err
}

// ChangeTopicDefaults sets defaults for new topics, removes those without a value, and returns all that
// are set then. No existing topic changes. Errors: ErrInvalid, *LimitError.
func (a *Admin) ChangeTopicDefaults(ctx context.Context, changes []*logv1.TopicSetting) ([]*logv1.TopicSetting, error) {
	r := &logv1.ChangeTopicDefaultsRequest{Changes: changes}
	m, err := ask(ctx, poolOf(a.pool), overwriting, r, topicDefaultsOf, logv1.TopicDefaultsServiceClient.ChangeTopicDefaults)
	return m.GetDefaults(), err
}
