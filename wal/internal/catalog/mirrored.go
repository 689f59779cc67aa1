package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/internal/importing"
	"github.com/wpd-io/wpd/internal/importing/mirrored"
	"github.com/wpd-io/wpd/internal/topics"
	"github.com/wpd-io/wpd/wal/api"
)

// isMirroring reports whether a log belongs to a mirror's copy that is not promoted.
func isMirroring(l *fsm.Log) bool { return l.Import.Active() && mirrored.Is(l.Import.Source) }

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
	if !mirrored.Is(spec.Source) {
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
