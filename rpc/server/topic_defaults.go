package server

import (
	"context"
	"maps"
	"slices"

	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/topics"
)

// topicDefaultsService is wpd.log.v1.TopicDefaultsService.
type topicDefaultsService struct {
	logv1.UnimplementedTopicDefaultsServiceServer
	admin topics.DefaultsAdmin
}

func settingsTo(values map[string]string) (all []*logv1.TopicSetting) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		all = append(all, &logv1.TopicSetting{Name: name, Value: new(values[name])})
	}
	return all
}

func (s *topicDefaultsService) GetTopicDefaults(ctx context.Context, _ *logv1.GetTopicDefaultsRequest) (*logv1.GetTopicDefaultsResponse, error) {
	d, err := s.admin.Defaults(ctx)
	return &logv1.GetTopicDefaultsResponse{Defaults: settingsTo(d)}, err
}

func (s *topicDefaultsService) ChangeTopicDefaults(ctx context.Context, r *logv1.ChangeTopicDefaultsRequest) (*logv1.ChangeTopicDefaultsResponse, error) {
	d, err := s.admin.ChangeDefaults(ctx, func(d topics.Defaults) (err error) {
		for _, change := range r.GetChanges() {
			if change.Value == nil {
				err = d.Reset(change.GetName())
			} else {
				err = d.Set(change.GetName(), change.GetValue())
			}
			if err != nil {
				return err
			}
		}
		return nil
	}, false)
	return &logv1.ChangeTopicDefaultsResponse{Defaults: settingsTo(d)}, err
}
