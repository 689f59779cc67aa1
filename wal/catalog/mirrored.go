package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/topics"
)

// isMirroring reports whether a log belongs to a mirror's copy that is not promoted.
func isMirroring(l *fsm.Log) bool { return l.Import.Active() && importing.IsMirrored(l.Import.Source) }

// growMirrored gives a mirror's copy the partitions of spec, and describes it again. Grow refuses such a copy, because
// it could never lose a partition that its source lacks.
func (c *Catalog) growMirrored(ctx context.Context, spec importing.Spec) (importing.Created, error) {
	name, ok := topics.NameOf(spec.Name)
	if !ok {
		return importing.Created{}, fmt.Errorf("%w: %q is no topic's name, so it cannot get partitions", api.ErrInvalid, spec.Name)
	}
	_, err := c.change(ctx, name, false, func(t *topics.Topic, first *fsm.Log) (fsm.LogConfig, error) {
		if !isMirroring(first) || first.Import.Source != spec.Source || len(t.Partitions) >= len(spec.First) {
			return fsm.LogConfig{}, errCopyChanged
		}
		return c.stored(t.Config, len(spec.First))
	})
	if errs.Has[*api.StaleError](err) || errors.Is(err, api.ErrNotFound) {
		err = errCopyChanged
	}
	if err != nil {
		return importing.Created{}, fmt.Errorf("add partitions to %q: %w", spec.Name, err)
	}
	found, err := c.findImport(spec)
	if err == nil && !found.Existed {
		err = errCopyChanged
	}
	return found, err
}

// errCopyChanged makes the mirror repeat its call.
var errCopyChanged = fmt.Errorf("%w: another call has changed the topic meanwhile", api.ErrUnavailable)

// refuseTrashedPromotion keeps a mirror from giving the name of a promoted and deleted topic to a new copy. That would
// lack all records since the promotion, and stand in the way of the restore.
func (c *Catalog) refuseTrashedPromotion(spec importing.Spec) (err error) {
	if !importing.IsMirrored(spec.Source) {
		return nil
	}
	c.Meta.View(func(s *fsm.State) {
		for item := range s.Trash() {
			was := item.Logs[0].Import
			promotedCopy := was != nil && was.Promoted && was.Source == spec.Source
			if promotedCopy && item.Reason == fsm.TrashDeleted && item.Name() == spec.Name {
				err = fmt.Errorf("%w: an earlier copy of %q was promoted and then deleted, and is in the trash", api.ErrForbidden, spec.Name)
				return
			}
		}
	})
	return err
}

// SetMirrorState is that of importing.Local.
func (c *Catalog) SetMirrorState(ctx context.Context, id fragment.LogID, version uint64, state importing.MirrorState) error {
	if err := c.Meta.Writable(); err != nil {
		return err
	}
	if err := c.Meta.Confirm(ctx); err != nil {
		return err
	}
	first, err := c.Meta.Log(id)
	if err != nil {
		return err
	}
	if first.ConfigVersion != version { // the checks below hold only for this version
		return &api.StaleError{What: "config version", Have: version, Want: first.ConfigVersion}
	}
	if !isMirroring(first) {
		return fmt.Errorf("%w: %q is promoted, or no mirror has created it", api.ErrInvalid, first.Name)
	}
	overrides := make(topics.Values)
	for name, value := range importing.ParseOverrides(state.Overrides) {
		if err := overrides.Set(name, value); err != nil {
			return err
		}
	}
	if err := c.allowOverrides(ctx, first, overrides); err != nil {
		return err
	}
	state.Overrides = importing.FormatOverrides(overrides)
	_, err = c.Meta.Propose(ctx, fsm.NewSetMirrorState(id, version, fsm.MirrorState(state)))
	return metadata.Refusal(err)
}

// allowOverrides asks for admin if the new overrides would make a mirror change the topic. Otherwise a caller could
// have that done with the permissions of a follower.
func (c *Catalog) allowOverrides(ctx context.Context, first *fsm.Log, overrides topics.Values) error {
	log, _ := fsm.SplitPartition(first.Name)
	t, err := c.describe(log, log, first.Config, first.Created)
	if err != nil {
		return err
	}
	var stored map[string]string
	if first.Mirror != nil {
		stored = importing.ParseOverrides(first.Mirror.Overrides)
	}
	present := topics.ValuesOf(t.Config)
	for _, s := range topics.Settings {
		old, had := stored[s.Name]
		value, has := overrides[s.Name]
		now, set := present[s.Name]
		if !set {
			now = s.Default
		}
		removed := had && !has
		isNew := has && (!had || old != value)
		if removed || isNew && value != now {
			return auth.From(ctx).Allow(auth.Admin, log)
		}
	}
	return nil
}
