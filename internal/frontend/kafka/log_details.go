package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// statesAtOnce bounds the partitions that one request examines at a time. Each may read indexes from the bucket.
const statesAtOnce = 16

func logDetail(name, value string) describedConfig {
	return describedConfig{Name: name, Value: &value, ReadOnly: true, Source: kmsg.ConfigSourceDynamicTopicConfig, ConfigType: kmsg.ConfigTypeString}
}

// describeLogConfig returns the details that a topic's configuration tells.
func describeLogConfig(c topics.Config) []describedConfig {
	return []describedConfig{
		logDetail(topics.LogContentType, c.ContentType),
		logDetail(topics.LogCleaning, strconv.FormatBool(c.Compaction.Enabled)),
	}
}

// logState collects the value of topics.LogState from a topic's partitions.
type logState struct {
	topic *topics.Topic

	mu    sync.Mutex
	items map[string]bool
	term  uint64
	err   error
}

func (s *logState) note(item string, present bool) {
	if present {
		s.items[item] = true
	}
}

func (s *logState) String() string {
	items := slices.Sorted(maps.Keys(s.items))
	if s.term > 0 {
		items = append(items, fmt.Sprintf("%s=%d", topics.StateTerm, s.term))
	}
	return strings.Join(items, ",")
}

// addLogStates adds topics.LogState to the resources of a response. asked has their topics, by position.
func (h *adminHandler) addLogStates(ctx context.Context, r *request, resp *kmsg.DescribeConfigsResponse, asked map[int]*topics.Topic) {
	states := make(map[topics.ID]*logState)
	var g errgroup.Group
	g.SetLimit(statesAtOnce)
	for _, t := range asked {
		if states[t.ID] != nil || ctx.Err() != nil {
			continue
		}
		s := &logState{topic: t, items: make(map[string]bool)}
		states[t.ID] = s
		s.note(topics.StateProducerExpiry, t.Config.ProducerExpiry > 0)
		s.note(topics.StateDedicated, t.Config.Dedicated)
		s.note(topics.StateRetentionPaused, topics.PauseEnd(t.Config.Settings[topics.PausedUntil]).After(time.Now()))
		for _, p := range t.Partitions {
			g.Go(func() error {
				if err := h.examineLog(ctx, p.Log, s); err != nil {
					s.mu.Lock()
					defer s.mu.Unlock()
					s.err = err
				}
				return nil
			})
		}
	}
	_ = g.Wait() // the errors are in the states
	for i, t := range asked {
		out := &resp.Resources[i]
		switch s := states[t.ID]; {
		case s == nil:
			out.ErrorCode, out.ErrorMessage = r.explain(ctx.Err())
		case s.err != nil:
			out.ErrorCode, out.ErrorMessage = r.explain(s.err)
		default:
			out.Configs = append(out.Configs, logDetail(topics.LogState, s.String()))
		}
	}
}

func (h *adminHandler) examineLog(ctx context.Context, log fragment.LogID, s *logState) error {
	info, err := h.logs.Info(ctx, log, api.WithoutSizes)
	if err != nil {
		return err
	}
	producers, err := h.logs.Producers(ctx, log, "", 1)
	if err != nil {
		return err
	}
	cursors, err := h.cursors.Cursors(ctx, log, "", 1)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.term = max(s.term, info.Term)
	s.note(topics.StateExclusive, info.Exclusive)
	s.note(topics.StateClosed, info.Closed)
	s.note(topics.StateExpiry, info.TTL > 0 || !info.ExpiresAt.IsZero())
	s.note(topics.StateSnapshots, len(info.Snapshots) > 0)
	s.note(topics.StateHolds, len(info.Holds) > 0)
	s.note(topics.StateCursors, len(cursors) > 0)
	s.note(topics.StateProducers, len(producers) > 0)
	return nil
}
