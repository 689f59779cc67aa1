package router

import (
	"context"
	"log/slog"
	"maps"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/topics"
)

// Only the node that a client has called knows the client, so that node logs a change. The functions here
// look up the old values before the call, and return what logs its outcome.

func logNothing(*error) {}

// logOutcome is for a call about one log.
func (s *Router) logOutcome(ctx context.Context, log fragment.LogID, write func(context.Context, *slog.Logger, api.LogInfo, error)) func(*error) {
	if rpc.Forwarded(ctx) {
		return logNothing
	}
	before, err := locally(ctx, s, func(l *wal.Service) (api.LogInfo, error) { return l.Metadata(ctx, log) })
	if err != nil {
		before = api.LogInfo{ID: log}
	}
	if fsm.Internal(before.Name) {
		return logNothing
	}
	return func(outcome *error) { write(ctx, s.cfg.Logger, before, *outcome) }
}

func (t *Topics) logDeletion(ctx context.Context, name string) func(*error) {
	before := t.describeForLog(ctx, name)
	return func(outcome *error) { changelog.TopicDeleted(ctx, t.router.cfg.Logger, before, *outcome) }
}

func (t *Topics) logGrowth(ctx context.Context, name string, partitions int) func(*error) {
	before := t.describeForLog(ctx, name)
	return func(outcome *error) { changelog.TopicGrown(ctx, t.router.cfg.Logger, before, partitions, *outcome) }
}

// describeForLog returns a topic with only its name if the lookup fails.
func (t *Topics) describeForLog(ctx context.Context, name string) *topics.Topic {
	topic, err := t.Describe(ctx, name)
	if err != nil {
		return &topics.Topic{Name: name}
	}
	return topic
}

// logSettings calls configure with change. The old values are exactly those that change was given, because
// configure fails if another change comes in between.
func (t *Topics) logSettings(ctx context.Context, name string, change func(*topics.Config) error,
	configure func(func(*topics.Config) error) (*topics.Topic, error),
) (*topics.Topic, error) {
	var before, after topics.Config
	topic, err := configure(func(c *topics.Config) error {
		before = topics.Config{LogConfig: c.LogConfig, Settings: maps.Clone(c.Settings)}
		after = before
		if err := change(c); err != nil {
			return err
		}
		after = *c
		return nil
	})
	if err == nil {
		after = topic.Config // with its defaults filled in
	}
	changelog.TopicConfigured(ctx, t.router.cfg.Logger, name, before, after, err)
	return topic, err
}
