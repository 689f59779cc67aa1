// Package topicfork forks all partitions of a topic at once. It chooses fork points that split no transaction,
// and copies the offsets of consumer groups.
package topicfork

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retention"
	"github.com/wpd-io/wpd/wal/topics"
	"github.com/wpd-io/wpd/wal/txn"
)

// finishTimeout bounds the steps that follow the creation of the fork. They go on if the caller leaves.
const finishTimeout = time.Minute

// pausedTailsAtOnce is how many tails are read at a time while commits wait. The partitions are loaded by then,
// so each is only a question to its writer, and the largest topic takes four rounds.
const pausedTailsAtOnce = 256

// Service forks topics. Safe for concurrent use.
type Service struct {
	View       func(func(*fsm.State))
	Logs       logservice.Logs
	Topics     topics.Admin
	Forker     topics.Forker
	Groups     logv1.GroupServiceServer
	Pause      txn.Pauser
	Checkpoint func(context.Context) error
}

// call is one Fork.
type call struct {
	*Service
	source     *topics.Topic
	partitions []*partition
	groups     []*groupCopy
	answer     *logv1.ForkTopicResponse
}

// partition is one of the source.
type partition struct {
	log        *fsm.Log
	at         fragment.LSN // the fork point so far; it begins at the tail
	markersEnd fragment.LSN // see topics.Forker
	search
}

// Fork serves a request whose names are resolved. The caller must have checked the permissions read on the source
// and create on the name, and fills in the response's Topic.
func (s *Service) Fork(ctx context.Context, source *topics.Topic, name string, r *logv1.ForkTopicRequest) (*topics.Topic, *logv1.ForkTopicResponse, error) {
	c := &call{Service: s, source: source, answer: &logv1.ForkTopicResponse{}}
	fork, err := c.checkName(ctx, name, r.GetIfNotExists())
	if err != nil {
		return nil, nil, err
	}
	if err := c.checkGroups(ctx, name, r); err != nil {
		return nil, nil, err
	}
	c.answer.Existed = fork != nil
	switch {
	case !c.answer.Existed:
		fork, err = c.create(ctx, name, r.AtMicros)
	case r.AtMicros != nil:
		err = c.checkExisting(ctx, fork, fragment.Micros(r.GetAtMicros()))
	}
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := retry.Detach(ctx, finishTimeout)
	defer cancel()
	if err := c.finish(ctx, fork); err != nil { // not wrapped: a client would take most errors for "nothing was done"
		return nil, nil, fmt.Errorf("%w: the fork %q was created, but a later step failed: %v", api.ErrUncertain, name, err)
	}
	return fork, c.answer, nil
}

// checkName refuses a fork that cannot be created, before any commit is paused for it. With mayExist, it returns
// the fork of the source that has the name already, if there is one.
func (c *call) checkName(ctx context.Context, name string, mayExist bool) (*topics.Topic, error) {
	_, refused := c.Topics.Create(ctx, name, len(c.source.Partitions), topics.Config{}, true)
	if !mayExist || !errors.Is(refused, api.ErrExists) {
		return nil, refused
	}
	t, err := c.Topics.Describe(ctx, name)
	if err == nil && t.Origin != (fragment.Ancestor{Log: c.source.Partitions[0].Log, Name: c.source.Log}) {
		return nil, fmt.Errorf("%w, and is not a fork of %q", refused, c.source.Name)
	}
	return t, err
}

// create chooses the fork points and makes the fork. at is the time to fork at; nil: now.
func (c *call) create(ctx context.Context, name string, at *int64) (*topics.Topic, error) {
	logs, err := c.logsOf(c.source)
	if err != nil {
		return nil, err
	}
	if importing.IsRestoring(logs[0].Import) { // nothing would mark the fork as incomplete
		return nil, fmt.Errorf("%w: topic %q may be incomplete, because its restore has not finished: run the restore to its end, or keep what has arrived with wpd log promote %s",
			api.ErrInvalid, c.source.Name, c.source.Log)
	}
	for _, l := range logs {
		c.partitions = append(c.partitions, &partition{log: l})
	}
	if err := c.findTails(ctx); err != nil {
		return nil, err
	}
	if at != nil {
		if err := c.lowerTo(ctx, fragment.Micros(*at)); err != nil {
			return nil, err
		}
	}
	if logs[0].Import.Active() {
		c.warn("%s is still being imported, so its fork may be incomplete", c.source.Name)
	}
	if slices.ContainsFunc(logs, retention.Paused) {
		c.warn("retention is paused for %s, but not for its fork: lift the limits of %s with wpd topic set to keep its records", c.source.Name, name)
	}
	var points []fragment.LSN
	for _, p := range c.partitions {
		points = append(points, p.at)
	}
	fork, err := c.Forker.Fork(ctx, c.source, name, points)
	// A cleaning may have overtaken the fork points. The next attempt finds new ones.
	if errors.Is(err, api.ErrInvalid) && c.cleanedSince(logs) {
		return nil, fmt.Errorf("%w: topic %q was cleaned during the fork", api.ErrUnavailable, c.source.Name)
	}
	return fork, err
}

// cleanedSince reports whether the source still exists, and a partition has another base than in before.
func (c *call) cleanedSince(before []*fsm.Log) bool {
	now, err := c.logsOf(c.source)
	sameBase := func(a, b *fsm.Log) bool { return a.Base.ID() == b.Base.ID() }
	return err == nil && !slices.EqualFunc(before, now, sameBase)
}

// findTails sets the fork points to tails between which no commit is split. It pauses commits only if that may matter,
// and only when all partitions have just answered, so that the pause is short.
func (c *call) findTails(ctx context.Context) error {
	tails := func(atOnce int) error {
		return c.each(ctx, atOnce, func(ctx context.Context, p *partition) (err error) {
			p.at, _, err = c.Logs.Tail(ctx, p.log.ID, api.Level{Linearizable: true})
			return err
		})
	}
	if err := tails(topics.ForksAtOnce); err != nil {
		return err
	}
	if err := c.each(ctx, topics.ForksAtOnce, c.upload); err != nil {
		return err
	}
	hasMarkers := slices.ContainsFunc(c.partitions, func(p *partition) bool { return p.markersEnd != 0 })
	if len(c.groups) == 0 && !hasMarkers {
		return nil
	}
	// Offsets come first, so that none lies beyond its tail.
	if err := txn.BetweenCommits(ctx, c.Pause, func() error { return cmp.Or(c.readOffsets(ctx), tails(pausedTailsAtOnce)) }); err != nil {
		return err
	}
	return c.each(ctx, topics.ForksAtOnce, c.upload)
}

// upload brings a partition into the bucket up to its fork point, and sets its markersEnd.
func (c *call) upload(ctx context.Context, p *partition) (err error) {
	if p.log.Config.Journal && p.at > p.log.OwnFirst() { // its writer would wait for the upload interval
		_, _, err = c.Logs.Tail(ctx, p.log.ID, api.Level{Uploaded: true, AtLeast: p.at - 1})
	}
	if err == nil || errs.Has[*api.DataLossError](err) { // the fork's readers get that too
		p.markersEnd, err = c.Forker.MarkersEnd(ctx, p.log.ID, p.at)
	}
	return err
}

// finish reports the fork's end offsets, writes a checkpoint, and copies the groups. It can be repeated.
func (c *call) finish(ctx context.Context, fork *topics.Topic) error {
	logs, err := c.logsOf(fork)
	if err != nil {
		return err
	}
	for _, l := range logs {
		c.answer.EndOffsets = append(c.answer.EndOffsets, uint64(max(l.Fork.Start(), 1)-1))
	}
	// Chains record only the partitions that are written to. A recovery from the bucket would find the others empty.
	if err := c.Checkpoint(ctx); err != nil {
		return err
	}
	return c.copyOffsets(ctx, fork)
}

func (c *call) logsOf(t *topics.Topic) (logs []*fsm.Log, err error) {
	c.View(func(m *fsm.State) {
		for _, p := range t.Partitions {
			l, ok := m.Log(p.Log)
			if !ok {
				err = fmt.Errorf("topic %q: %w", t.Name, api.ErrDeleted)
			}
			logs = append(logs, l)
		}
	})
	return logs, err
}

// each calls f for all partitions, several at a time.
func (c *call) each(ctx context.Context, atOnce int, f func(context.Context, *partition) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce)
	for n, p := range c.partitions {
		g.Go(func() error {
			switch err := f(ctx, p); {
			case errs.Has[*api.TrimmedError](err):
				return fmt.Errorf("%w: topic %q was trimmed during the fork", api.ErrUnavailable, c.source.Name)
			case err != nil:
				return fmt.Errorf("partition %d of topic %q: %w", n, c.source.Name, err)
			}
			return nil
		})
	}
	return g.Wait()
}

func (c *call) warn(format string, args ...any) {
	c.answer.Warnings = append(c.answer.Warnings, fmt.Sprintf(format, args...))
}

// partitionsText names some partitions.
func partitionsText(numbers []uint32) string {
	const shown = 8
	if len(numbers) == 1 {
		return fmt.Sprintf("partition %d", numbers[0])
	}
	text := fmt.Sprintf("partitions %d", numbers[0])
	for _, n := range numbers[1:min(len(numbers), shown)] {
		text += fmt.Sprintf(", %d", n)
	}
	if len(numbers) > shown {
		text += fmt.Sprintf(" and %d more", len(numbers)-shown)
	}
	return text
}
