package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/topics"
)

func now() fragment.Micros { return fragment.Micros(time.Now().UnixMicro()) }

// Create makes a topic.
func (c *Catalog) Create(ctx context.Context, name string, partitions int, given topics.Config, checkOnly bool) (*topics.Topic, error) {
	log, err := topics.LogName(name)
	if err := cmp.Or(err, topics.CheckUnreserved(name)); err != nil {
		return nil, err
	}
	config, err := c.checked(topics.Config{}, given, partitions)
	if err != nil {
		return nil, err
	}
	if given.ContentType != "" {
		if err := streams.CheckContentType(given.ContentType); err != nil {
			return nil, err
		}
		config.Attributes = streams.Attributes{ContentType: given.ContentType}.String()
	}
	command := fsm.NewCreateTopic(log, config, now(), auth.From(ctx).Creator())
	var t *topics.Topic
	if config.Key, err = c.Keys.Assign(ctx, command, given.Encrypt, checkOnly); err == nil {
		t, err = c.commit(ctx, command, checkOnly)
	}
	switch {
	case errors.Is(err, api.ErrExists):
		return nil, existsError(name)
	case errs.Has[*api.LimitError](err):
		return nil, c.namingDefaultPartitions(err, partitions)
	case err == nil && checkOnly:
		return c.describe(name, log, config, now())
	}
	return t, err
}

// existsError is api.ErrExists, whose text speaks of a log.
type existsError string

func (e existsError) Error() string { return fmt.Sprintf("topic %q exists already", string(e)) }
func (e existsError) Unwrap() error { return api.ErrExists }

// Grow adds partitions to a topic.
func (c *Catalog) Grow(ctx context.Context, name string, partitions int, checkOnly bool) (*topics.Topic, error) {
	return c.change(ctx, name, checkOnly, func(t *topics.Topic, first *fsm.Log) (fsm.LogConfig, error) {
		switch {
		case partitions <= len(t.Partitions):
			return fsm.LogConfig{}, fmt.Errorf("%w: topic %q has %d, so want more than that, not %d", topics.ErrPartitions, name, len(t.Partitions), partitions)
		case isMirroring(first):
			return fsm.LogConfig{}, fmt.Errorf("%w: topic %q is a mirror's copy, and has the partitions of its source: add them there, or after wpd mirror promote", api.ErrInvalid, name)
		case streams.MayExpire(first.Config.Attributes):
			return fsm.LogConfig{}, fmt.Errorf("%w: log %q has an expiry, and a partition cannot expire alone", api.ErrInvalid, first.Name)
		}
		return c.stored(t.Config, partitions)
	})
}

// Configure changes the configuration of all partitions.
func (c *Catalog) Configure(ctx context.Context, name string, change func(*topics.Config) error, checkOnly bool) (*topics.Topic, error) {
	return c.change(ctx, name, checkOnly, func(t *topics.Topic, _ *fsm.Log) (fsm.LogConfig, error) {
		next := topics.Config{LogConfig: t.Config.LogConfig, Settings: make(map[string]string)}
		maps.Copy(next.Settings, t.Config.Settings)
		if c.Stateless {
			next = next.WithoutJournalDefault()
		}
		if err := change(&next); err != nil {
			return fsm.LogConfig{}, err
		}
		if next.ContentType != "" && next.ContentType != t.Config.ContentType {
			return fsm.LogConfig{}, fmt.Errorf("%w: a topic gets its content type when it is created", api.ErrInvalid)
		}
		if next.Encrypt != t.Config.Encrypt {
			return fsm.LogConfig{}, fmt.Errorf("%w: whether topic %q is encrypted was decided when it was created", api.ErrInvalid, name)
		}
		return c.checked(t.Config, next, len(t.Partitions))
	})
}

func (c *Catalog) change(ctx context.Context, name string, checkOnly bool, next func(*topics.Topic, *fsm.Log) (fsm.LogConfig, error)) (*topics.Topic, error) {
	c.Meta.CatchUp(ctx)
	old, first, err := c.named(ctx, name)
	if err != nil {
		return nil, err
	}
	config, err := next(old, first)
	if err != nil {
		return nil, err
	}
	config.Attributes = streams.Inherited(first.Config.Attributes) // for new partitions
	config.Key = first.Config.Key
	t, err := c.commit(ctx, fsm.NewConfigureTopic(first.ID, first.ConfigVersion, config, now(), auth.From(ctx).Creator()), checkOnly)
	if err == nil && checkOnly {
		if t, err = c.describe(name, old.Log, config, first.Created); err == nil {
			t.ID = old.ID
			copy(t.Partitions, old.Partitions)
		}
	}
	return t, err
}

// checked is stored for a configuration that a user asks for.
func (c *Catalog) checked(before, next topics.Config, partitions int) (fsm.LogConfig, error) {
	if next.TTL != before.TTL {
		return fsm.LogConfig{}, fmt.Errorf("%w: only a log can get a time to live, because a topic's partition cannot expire alone", api.ErrInvalid)
	}
	err := next.CheckNamingDefaults(func(tried topics.Config) error {
		_, err := c.stored(tried, partitions)
		return cmp.Or(topics.CheckChange(before, tried), err)
	})
	if err != nil {
		return fsm.LogConfig{}, err
	}
	return c.stored(next, partitions)
}

// stored returns a topic's configuration as the metadata keep it.
func (c *Catalog) stored(given topics.Config, partitions int) (fsm.LogConfig, error) {
	if partitions < 1 || partitions > topics.PartitionsMax {
		return fsm.LogConfig{}, fmt.Errorf("%w: %d, want 1 to %d", topics.ErrPartitions, partitions, topics.PartitionsMax)
	}
	config, err := c.ConfigOf(given.LogConfig)
	config.Topic.Partitions = uint32(partitions)
	if err != nil || len(given.Settings) == 0 {
		return config, err
	}
	config.Topic.Settings, err = encodeSettings(given.Settings)
	return config, err
}

// commit proposes a command, and returns the topic that results. With checkOnly it only returns
// what the command would be refused with.
func (c *Catalog) commit(ctx context.Context, command *fsmpb.Command, checkOnly bool) (t *topics.Topic, err error) {
	if checkOnly {
		c.Meta.CatchUp(ctx)
		c.Meta.View(func(s *fsm.State) { err = s.CheckTopicCommand(command) })
		if err == nil {
			err = c.Meta.CheckRoom(ctx, command)
		}
		return nil, metadata.Refusal(err)
	}
	r, err := c.Propose(ctx, command)
	if err != nil {
		return nil, metadata.Refusal(err)
	}
	c.Meta.View(func(s *fsm.State) {
		if first, ok := s.Log(r.Log.ID); ok {
			t, err = c.topicOf(s, first)
		} else {
			err = fmt.Errorf("another call deleted the topic at once: %w", api.ErrDeleted)
		}
	})
	return t, err
}

// Drop deletes a topic from the metadata, and returns what its partitions were.
func (c *Catalog) Drop(ctx context.Context, name string) ([]*fsm.Log, error) {
	c.Meta.CatchUp(ctx)
	_, first, err := c.named(ctx, name)
	if err != nil {
		return nil, err
	}
	r, err := c.Propose(ctx, fsm.NewDeleteTopic(first.ID))
	if err != nil {
		return nil, metadata.Refusal(err)
	}
	return *r.Deleted, nil
}
