package catalog

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/topics"
)

// Defaults implements topics.DefaultsAdmin.
func (c *Catalog) Defaults(ctx context.Context) (d topics.Defaults, _ error) {
	c.Meta.CatchUp(ctx)
	c.Meta.View(func(s *fsm.State) { d = topics.ParseDefaults(s.TopicDefaults()) })
	return d, nil
}

// ChangeDefaults implements topics.DefaultsAdmin.
func (c *Catalog) ChangeDefaults(ctx context.Context, change func(topics.Defaults) error, checkOnly bool) (topics.Defaults, error) {
	for {
		next, err := c.changeDefaults(ctx, change, checkOnly)
		overtaken := errs.Has[*api.StaleError](err)
		if !overtaken || ctx.Err() != nil {
			return next, err
		}
	}
}

func (c *Catalog) changeDefaults(ctx context.Context, change func(topics.Defaults) error, checkOnly bool) (topics.Defaults, error) {
	if err := c.Meta.Confirm(ctx); err != nil { // on old metadata, a change could seem to be none
		return nil, err
	}
	var stored string
	c.Meta.View(func(s *fsm.State) { stored = s.TopicDefaults() })
	old, next := topics.ParseDefaults(stored), topics.ParseDefaults(stored)
	if err := change(next); err != nil {
		return nil, err
	}
	if maps.Equal(old, next) {
		return next, nil
	}
	if err := c.checkDefaults(next); err != nil || checkOnly {
		return next, err
	}
	_, err := c.Meta.Propose(ctx, fsm.NewSetTopicDefaults(stored, next.String()))
	err = metadata.Refusal(err)
	changelog.TopicDefaultsChanged(ctx, c.Meta.Logger, old, next, err)
	return next, err
}

// checkDefaults refuses defaults with which a topic without settings of its own could not be created.
func (c *Catalog) checkDefaults(d topics.Defaults) error {
	if n := len(d.String()); n > topics.DefaultsBytesMax {
		return &api.LimitError{What: "bytes of the defaults for topics", Limit: topics.DefaultsBytesMax, Value: uint64(n)}
	}
	var config topics.Config
	config.Inherit(d)
	topics.Values{}.StoreOwn(&config)
	_, err := c.stored(config, 1)
	if err := cmp.Or(topics.CheckChange(topics.Config{}, config), err); err != nil {
		return fmt.Errorf("no topic could be created with the defaults %s: %w", d, err)
	}
	return nil
}

// namingDefaultPartitions adds to a refusal that the number of partitions is the default, if it is.
func (c *Catalog) namingDefaultPartitions(err error, partitions int) error {
	var d topics.Defaults
	c.Meta.View(func(s *fsm.State) { d = topics.ParseDefaults(s.TopicDefaults()) })
	if partitions == 1 || partitions != d.Partitions() {
		return err
	}
	return fmt.Errorf("%w; the cluster's defaults for new topics have %s=%d", err, topics.NumPartitions, partitions)
}
