package mirror

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/wal/importing"
)

// QuietDefault is how long the source must stand still for a promotion, by default.
const QuietDefault = time.Second

// PartlyError ends a promotion after topics may have become writable.
type PartlyError struct{ Err error }

func (e *PartlyError) Error() string { return e.Err.Error() }
func (e *PartlyError) Unwrap() error { return e.Err }

// promotion is one call of Promote.
type promotion struct {
	*Mirror
	view       *view
	pending    []*topic
	earlier    []*topic // those that were promoted before
	partitions []source.Partition
	listed     map[source.Partition]source.Bounds
	expiries   map[string]*expiry // of the pending topics
}

// Promote completes the selected topics and their groups' offsets, and makes the topics writable. It promotes none
// unless all match their source, and the source has no open transaction and stands still for the time quiet. A follower
// may be running: it loses only topics in which it is behind, and only after that time. Promote can be repeated after
// any error. With Config.DryRun it leaves the topics Ready. Errors: ErrInUse, ErrGroupBehind, ErrExpiring, ErrExpired, ErrMayExpire, ErrDiverged, ErrMissed,
// *SourceError, *PartlyError, and those of wpd.
func (m *Mirror) Promote(ctx context.Context, quiet time.Duration) error {
	ctx, stop, err := m.begin(ctx)
	if err != nil {
		return err
	}
	defer stop()
	p := &promotion{Mirror: m, view: m.view.Load()}
	if err := p.findTopics(); err != nil {
		return err
	}
	if err := p.prepare(ctx, quiet); err != nil {
		return err
	}
	if m.cfg.DryRun {
		return p.endDryRun(ctx)
	}
	if err := p.commit(ctx); err != nil {
		return &PartlyError{err}
	}
	return nil
}

func (p *promotion) findTopics() error {
	p.addTopics(p.view)
	for _, t := range p.allTopics() {
		s := p.view.topics[t.name]
		err := p.cfg.check(s)
		switch {
		case errors.Is(err, errPromoted):
			for _, word := range storedWarnings(s.copy) { // the earlier call may have been interrupted
				t.warnOnce("%s", importing.ExplainWarning(word))
			}
			p.earlier = append(p.earlier, t)
			t.enter(Promoted, nil)
			continue
		case err != nil:
		case s.copy == nil:
			err = fmt.Errorf("%w: wpd has no copy yet; run wpd mirror first", wpd.ErrNotFound)
		default:
			err = s.describeErr()
		}
		if err != nil {
			return fmt.Errorf("topic %s: %w", t.name, err)
		}
		p.pending = append(p.pending, t)
		p.partitions = append(p.partitions, source.PartitionsOf(*s.source)...)
	}
	return nil
}

// prepare does all that can be refused.
func (p *promotion) prepare(ctx context.Context, quiet time.Duration) (err error) {
	if len(p.pending) == 0 {
		return nil
	}
	if p.listed, err = p.listBounds(ctx, p.partitions); err != nil {
		return err
	}
	quietEnd := time.Now().Add(quiet)
	for _, id := range p.partitions {
		if b := p.listed[id]; b.Stable < b.End {
			return fmt.Errorf("%w: partition %d of %s has an open transaction, from offset %d on", ErrInUse, id.Number, id.Topic, b.Stable)
		}
	}
	if err := eachTopic(ctx, p.pending, p.compare); err != nil {
		return err
	}
	if err := retry.Sleep(ctx, time.Until(quietEnd)); err != nil {
		return err
	}
	if err := p.checkStill(ctx); err != nil {
		return err
	}
	if err := eachTopic(ctx, p.pending, p.complete); err != nil {
		return err
	}
	if err := eachTopic(ctx, p.pending, p.repeatWarnings); err != nil {
		return err
	}
	if err := p.copyGroups(ctx); err != nil {
		return err
	}
	if err := p.checkExpiries(ctx); err != nil {
		return err
	}
	return p.checkStill(ctx)
}

func eachTopic(ctx context.Context, topics []*topic, f func(context.Context, *topic) error) error {
	g, ctx := errgroup.WithContext(ctx)
	for _, t := range topics {
		g.Go(func() error {
			if err := f(ctx, t); err != nil {
				return fmt.Errorf("topic %s: %w", t.name, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// compare checks each partition's overlap without fencing a follower.
func (p *promotion) compare(ctx context.Context, t *topic) error {
	s := p.view.topics[t.name]
	if has := int(s.copy.GetPartitions()); p.cfg.DryRun && has < len(s.source.Partitions) { // attach would add the others
		t.warnOnce("the copy has %d of %d partitions; a dry run does not examine the others, nor the groups' offsets in them", has, len(s.source.Partitions))
		s.source = new(*s.source)
		s.source.Partitions = s.source.Partitions[:has]
	}
	a, err := t.attach(ctx, s, p.listed)
	if err != nil {
		return err
	}
	t.setOverrides(t.wantedOverrides(s, a, s.copy), s.copy, false)
	t.warnOfContentType(s)
	if changed := t.changedSettings(s); len(changed) > 0 {
		t.warnOnce("the copy keeps its own settings, where the source or an override has %s", settingsText(changed))
	}
	return a.each(ctx, func(ctx context.Context, part *partition) error { return part.copy(ctx, 0) })
}

// complete copies what the partitions lack.
func (p *promotion) complete(ctx context.Context, t *topic) error {
	return t.attachment().each(ctx, func(ctx context.Context, part *partition) (err error) {
		copied := part.position()
		if copied < part.listed.End { // a follower may have caught up since
			if copied, err = part.tail(ctx); err != nil {
				return err
			}
		}
		if copied >= part.listed.End {
			part.progress.noteCopied(copied)
			return nil
		}
		if p.cfg.DryRun {
			part.progress.noteCopied(copied)
			return part.copy(ctx, part.listed.End)
		}
		if err := part.open(ctx); err != nil {
			return err
		}
		return part.copy(ctx, part.listed.End)
	})
}

// checkStill returns ErrInUse if the source has grown since its bounds were listed.
func (p *promotion) checkStill(ctx context.Context) error {
	now, err := p.listBounds(ctx, p.partitions)
	if err != nil {
		return err
	}
	for _, id := range p.partitions {
		if was := p.listed[id].End; now[id].End != was {
			return fmt.Errorf("%w: the end of partition %d of %s has moved from offset %d to %d", ErrInUse, id.Number, id.Topic, was, now[id].End)
		}
	}
	return nil
}

func (p *promotion) copyGroups(ctx context.Context) error {
	if err := p.groups.copy(ctx, p.pending, copyForPromotion); err != nil {
		return err
	}
	p.findUnmoved(ctx)
	s := p.groups.status()
	if err := s.Err(); err != nil || p.cfg.AcceptGroupsBehind {
		return err
	}
	return s.behindErr()
}

// endDryRun says what commit would.
func (p *promotion) endDryRun(ctx context.Context) error {
	for _, t := range p.pending {
		for _, text := range p.expiries[t.name].previewResume(pauseAfterPromotion) {
			t.warnOnce("%s", text)
		}
		t.enter(Ready, nil)
	}
	return eachTopic(ctx, p.earlier, p.checkEarlier)
}

// commit makes the topics writable. It also repeats the promotions of an earlier call, which may have ended before the
// bucket had recorded them.
func (p *promotion) commit(ctx context.Context) error {
	err := eachTopic(ctx, p.allTopics(), func(ctx context.Context, t *topic) error {
		id := fragment.LogID(p.view.topics[t.name].copy.GetId())
		if err := call(ctx, p.calls, func() error { return p.imports.Promote(ctx, id) }); err != nil {
			return err
		}
		t.enter(Promoted, nil)
		return nil
	})
	if err != nil {
		return err
	}
	if err := p.resumeRetention(ctx); err != nil {
		return err
	}
	if err := p.copyGroups(ctx); err != nil { // a follower may have sent older offsets until now
		return fmt.Errorf("the topics are promoted, but: %w", err)
	}
	if err := p.checkStill(ctx); err != nil {
		return fmt.Errorf("the topics are promoted, and may lack records: %w", err)
	}
	return eachTopic(ctx, p.earlier, p.checkEarlier)
}

// checkEarlier notices a producer that has gone on at the source after a promotion, unless wpd's have overtaken it.
func (p *promotion) checkEarlier(ctx context.Context, t *topic) error {
	s := p.view.topics[t.name]
	now, err := p.listBounds(ctx, source.PartitionsOf(*s.source))
	if err != nil {
		return err
	}
	_, copies, err := p.cfg.Admin.Topic(ctx, s.copy.GetName())
	if err != nil {
		return err
	}
	for _, id := range source.PartitionsOf(*s.source) {
		var tail int64
		if int(id.Number) < len(copies) {
			tail = int64(copies[id.Number].GetTailLsn()) - 1
		}
		if now[id].End > tail {
			return fmt.Errorf("%w: the topic was promoted before, and partition %d ends at offset %d there and at %d in wpd", ErrInUse, id.Number, now[id].End, tail)
		}
	}
	return nil
}
