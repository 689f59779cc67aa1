package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/topics"
)

// CommitFork creates a topic with the configuration of source, whose partitions are the given forks.
func (c *Catalog) CommitFork(ctx context.Context, source *topics.Topic, name string, points []*fsmpb.ForkLog) (t *topics.Topic, _ error) {
	log, err := topics.LogName(name)
	if err != nil {
		return nil, err
	}
	first, err := c.Meta.Log(source.Partitions[0].Log)
	if err != nil {
		return nil, err
	}
	config := first.Config
	config.Attributes, config.Topic.Partitions = streams.Inherited(config.Attributes), uint32(len(points))
	command := fsm.NewForkTopic(fsm.NewCreateTopic(log, config, now(), auth.From(ctx).Creator()).GetCreateTopic(), source.Version, points)
	if _, err = c.Keys.Assign(ctx, command, !config.Key.IsZero(), false); err == nil {
		t, err = c.commit(ctx, command, false)
	}
	switch {
	case errors.Is(err, api.ErrExists):
		return nil, existsError(name)
	case errs.Has[*api.StaleError](err), errs.Has[*fsm.RangeError](err):
		return nil, fmt.Errorf("%w: topic %q was configured, cleaned or trimmed during the fork", api.ErrUnavailable, source.Name)
	}
	return t, err
}

// originOf returns what a topic was forked from, given its partition 0.
func originOf(first *fsm.Log) (origin fragment.Ancestor) {
	if first.Fork == nil || len(first.Fork.Ancestors) == 0 {
		return origin
	}
	origin = first.Fork.Ancestors[0]
	if topic, _ := fsm.SplitPartition(first.Name); topic != first.Name { // the fork of a single log has a plain name
		origin.Name, _ = fsm.SplitPartition(origin.Name)
	}
	return origin
}

// isOriginDeleted reports whether a log is a fork whose source no longer exists.
func isOriginDeleted(s *fsm.State, first *fsm.Log) bool {
	if first.Fork == nil || len(first.Fork.Ancestors) == 0 {
		return false
	}
	_, exists := s.Log(first.Fork.Ancestors[0].Log)
	return !exists
}
