package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/topics"
)

// CreateImport is importing.Service.Create. For a mirror, it also adds the partitions that an existing copy lacks, and
// returns api.ErrForbidden while the trash has a promoted copy of the same topic.
func (c *Catalog) CreateImport(ctx context.Context, spec importing.Spec) (importing.Created, error) {
	if err := cmp.Or(c.Meta.Writable(), metadata.Refusal(fsm.CheckName(spec.Name))); err != nil {
		return importing.Created{}, err
	}
	if err := c.Meta.Confirm(ctx); err != nil {
		return importing.Created{}, err
	}
	switch found, err := c.findImport(spec); {
	case err != nil:
		return found, err
	case found.Existed && !found.Promoted && importing.IsMirrored(spec.Source) && len(found.Logs) < len(spec.First):
		return c.growMirrored(ctx, spec)
	case found.Existed:
		return found, c.holdAgain(ctx, found.Logs, spec.Hold)
	}
	if err := c.refuseTrashedPromotion(spec); err != nil {
		return importing.Created{}, err
	}
	if len(spec.SourceKeys) > keys.SourcesMax {
		return importing.Created{}, fmt.Errorf("%w: the import names %d keys of its source, and the limit is %d", api.ErrInvalid, len(spec.SourceKeys), keys.SourcesMax)
	}
	if c.Stateless && spec.Config.Durability == api.DurabilityJournal {
		spec.Config.Durability = api.DurabilityBucket
	}
	config, err := c.importedConfig(spec)
	if err != nil {
		return importing.Created{}, err
	}
	create := fsm.NewCreateTopic(spec.Name, config, now(), auth.From(ctx).Creator()).GetCreateTopic()
	command := fsm.NewCreateImport(create, spec.Source, spec.First, spec.Hold, spec.Cleaned...)
	if _, err = c.Keys.Assign(ctx, command, spec.Config.Encrypt, false, spec.SourceKeys...); err == nil {
		_, err = c.Meta.Propose(ctx, command)
		err = metadata.Refusal(err)
	}
	existed := errors.Is(err, api.ErrExists) // perhaps through an earlier try of this call
	if err != nil && !existed {
		return importing.Created{}, err
	}
	found, err := c.findImport(spec)
	if err == nil && !found.Existed {
		return importing.Created{}, fmt.Errorf("another call deleted %q at once: %w", spec.Name, api.ErrDeleted)
	}
	found.Existed = existed
	return found, err
}

// holdsAtOnce lets the holds of many partitions share their writes of the metadata.
const holdsAtOnce = 64

// holdAgain sets a hold on those logs that lack it and are still importing.
func (c *Catalog) holdAgain(ctx context.Context, logs []fragment.LogID, hold string) error {
	if hold == "" {
		return nil
	}
	var g errgroup.Group
	g.SetLimit(holdsAtOnce)
	for _, id := range logs {
		g.Go(func() error {
			l, err := c.Meta.Log(id)
			if err != nil || !l.Import.Active() || slices.ContainsFunc(l.Holds, func(h api.Hold) bool { return h.Name == hold }) {
				return err
			}
			_, err = c.Meta.Propose(ctx, fsm.NewSetHold(id, hold, 0))
			return metadata.Refusal(err)
		})
	}
	return g.Wait()
}

// findImport describes the import that has a name. The result is zero if the name is free.
func (c *Catalog) findImport(spec importing.Spec) (found importing.Created, err error) {
	c.Meta.View(func(s *fsm.State) {
		first, ok := s.Partition(spec.Name, 0)
		switch {
		case !ok:
		case first.Import == nil || first.Import.Source == "":
			err = fmt.Errorf("%w: %q was not created by an import, and an import never overwrites a log", api.ErrExists, spec.Name)
		case first.Import.Source != spec.Source:
			err = fmt.Errorf("%w: %q is an import from %q, not from %.600q", api.ErrExists, spec.Name, first.Import.Source, spec.Source)
		default:
			found = importing.Created{Existed: true, Promoted: first.Import.Promoted}
			for p := range first.Partitions() {
				if l, ok := s.Partition(spec.Name, p); ok {
					found.Logs = append(found.Logs, l.ID)
					found.First = append(found.First, l.Start())
				}
			}
		}
	})
	return found, err
}

func (c *Catalog) importedConfig(spec importing.Spec) (config fsm.LogConfig, err error) {
	switch {
	case spec.Topic:
		config, err = c.importedTopicConfig(spec)
	case len(spec.First) != 1 || len(spec.Settings) > 0:
		err = fmt.Errorf("%w: a log that is no topic has one first LSN and no settings, not %d and %d", api.ErrInvalid, len(spec.First), len(spec.Settings))
	default:
		config, err = c.ConfigOf(spec.Config)
	}
	if err != nil {
		return config, err
	}
	stored, err := streams.WithTTL(spec.Attributes, spec.Config.TTL)
	if err != nil {
		return config, fmt.Errorf("%w: %v", api.ErrInvalid, err)
	}
	attributes, err := streams.ParseAttributes(stored)
	if err != nil {
		return config, fmt.Errorf("%w: %v", api.ErrInvalid, err)
	}
	attributes.ContentType = cmp.Or(attributes.ContentType, spec.Config.ContentType)
	if attributes == (streams.Attributes{}) {
		return config, nil
	}
	config.Attributes = attributes.String()
	if len(spec.First) > 1 && streams.MayExpire(config.Attributes) {
		return config, fmt.Errorf("%w: the attributes have an expiry, and a partition cannot expire alone", api.ErrInvalid)
	}
	if attributes.ContentType == "" {
		return config, nil
	}
	return config, streams.CheckContentType(attributes.ContentType)
}

// importedTopicConfig lets settings contradict each other, as those of a topic that an older version has made may.
func (c *Catalog) importedTopicConfig(spec importing.Spec) (fsm.LogConfig, error) {
	given := topics.Config{LogConfig: spec.Config, Settings: renamed(spec.Settings, longKeys)}
	checked := make(topics.Values)
	for name, value := range given.Settings {
		if name == topics.InheritedKey { // a restored topic keeps the defaults of its source
			if err := topics.CheckInherited(value); err != nil {
				return fsm.LogConfig{}, err
			}
			continue
		}
		if err := checked.Set(name, value); err != nil {
			return fsm.LogConfig{}, err
		}
	}
	return c.stored(given, len(spec.First))
}
