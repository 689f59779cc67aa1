// Package trashpositions takes the offsets of groups, cursors and subscriptions through the trash.
//
// Each shard keeps the positions of an item by itself (package shardlog), and a shard of groups also restores them
// by itself. This package asks the shards' writers, all at once, and moves cursors to the shards of the restored logs.
package trashpositions

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/internal/service/subscriptions"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/topics"
	"github.com/wpd-io/wpd/wal/trash"
)

// callPatience bounds a call to one shard with its repetitions. It outlasts a take-over.
const callPatience = 30 * time.Second

type (
	request  = peerv1.CarryPositionsRequest
	response = peerv1.CarryPositionsResponse
)

// Router makes a call at the node that writes a log. If that is this node, it calls here.
type Router interface {
	CarryPositions(ctx context.Context, log fragment.LogID, q *request, here func(context.Context, *request) (*response, error)) (*response, error)
}

// Service implements trash.Positions. Safe for concurrent use.
type Service struct {
	// Context ends when the node closes.
	Context       context.Context
	Meta          shardlog.Meta
	Router        Router
	Groups        *groups.Service
	Cursors       *cursors.Service
	Subscriptions *subscriptions.Service
}

var _ trash.Positions = (*Service)(nil)

// Keep makes the shards' writers learn of an item, so that no commit after the change counts for it. A deleted log
// takes no commits, so its deletion waits for no node.
func (s *Service) Keep(ctx context.Context, item *fsm.TrashItem) error {
	if item.Reason == fsm.TrashDeleted {
		return nil
	}
	var shards []fragment.LogID
	for shard := range shardlog.Count {
		shards = append(shards, s.Groups.Log(shard), s.Cursors.Log(shard))
	}
	byWriter := map[string]fragment.LogID{}
	s.Meta.View(func(m *fsm.State) {
		for _, log := range shards {
			if chain, ok := m.Owner(log); ok { // the next writer of any other shard is chosen after the change
				byWriter[chain.Node] = log
			}
		}
	})
	var g errgroup.Group
	for _, log := range byWriter {
		g.Go(func() error {
			_, err := s.ask(ctx, log, &request{Step: peerv1.CarryStep_CARRY_STEP_CATCH_UP})
			return err
		})
	}
	return g.Wait()
}

// Restore implements trash.Positions.
func (s *Service) Restore(ctx context.Context, item *fsm.TrashItem) (r trash.RestoredPositions, _ error) {
	var ofGroups, ofCursors shardlog.KeptOutcome
	var g errgroup.Group
	g.Go(func() (err error) {
		ofGroups, err = eachShard(func(shard int) (shardlog.KeptOutcome, error) { return s.restoreGroups(ctx, item, shard) })
		return err
	})
	g.Go(func() (err error) {
		ofCursors, err = eachShard(func(shard int) (shardlog.KeptOutcome, error) { return s.restoreCursors(ctx, item, shard) })
		return err
	})
	g.Go(func() error { return s.restoreSubscriptions(ctx, item) })
	if err := g.Wait(); err != nil {
		return r, err
	}
	r.Groups = ofGroups.Restored
	r.Denied = ofGroups.Denied
	r.Cursors = ofCursors.Restored
	refusal := "a limit of groups leaves no room, and the coordinator's log has their names"
	if !s.hasTopicName(item.Restored) {
		refusal = "no Kafka topic has the new name"
	}
	r.Warnings = append(warnings(item, "group", ofGroups, refusal), warnings(item, "cursor", ofCursors, "a limit of cursors leaves no room")...)
	return r, nil
}

// HasGroups implements trash.Node.HasGroups.
func (s *Service) HasGroups() bool {
	for shard := range shardlog.Count {
		if s.Groups.Log(shard) != 0 {
			return true
		}
	}
	return false
}

// Maintain restores the cursors and subscriptions of the items whose restore was interrupted, so that they are not lost if the item
// expires before the restore is repeated.
func (s *Service) Maintain(ctx context.Context) error {
	var interrupted []*fsm.TrashItem
	s.Meta.View(func(m *fsm.State) {
		for item := range m.Trash() {
			if _, ok := m.Log(item.Restored); ok {
				interrupted = append(interrupted, item)
			}
		}
	})
	var failed []error
	for _, item := range interrupted {
		if _, err := eachShard(func(shard int) (shardlog.KeptOutcome, error) { return s.restoreCursors(ctx, item, shard) }); err != nil {
			failed = append(failed, fmt.Errorf("restore the cursors of %q: %w", item.Name(), err))
		}
		failed = append(failed, s.restoreSubscriptions(ctx, item))
	}
	return errors.Join(failed...)
}

// eachShard calls f for all shards at once, and adds up the outcomes.
func eachShard(f func(shard int) (shardlog.KeptOutcome, error)) (sum shardlog.KeptOutcome, _ error) {
	var mu sync.Mutex
	var g errgroup.Group
	for shard := range shardlog.Count {
		g.Go(func() error {
			outcome, err := f(shard)
			mu.Lock()
			defer mu.Unlock()
			sum.Add(outcome)
			return err
		})
	}
	err := g.Wait()
	return sum, err
}

func (s *Service) restoreGroups(ctx context.Context, item *fsm.TrashItem, shard int) (shardlog.KeptOutcome, error) {
	log := s.Groups.Log(shard)
	if log == 0 {
		return shardlog.KeptOutcome{}, nil
	}
	a, err := s.ask(ctx, log, &request{Step: peerv1.CarryStep_CARRY_STEP_RESTORE_GROUPS, Shard: uint32(shard), Item: uint64(item.ID)})
	if err != nil {
		return shardlog.KeptOutcome{}, fmt.Errorf("restore the offsets of the groups of shard %d: %w", shard, err)
	}
	return outcomeOf(a), nil
}

func (s *Service) restoreSubscriptions(ctx context.Context, item *fsm.TrashItem) error {
	_, err := eachShard(func(shard int) (_ shardlog.KeptOutcome, err error) {
		if log := s.Subscriptions.Log(shard); log != 0 {
			_, err = s.ask(ctx, log, &request{Step: peerv1.CarryStep_CARRY_STEP_RESTORE_SUBSCRIPTIONS, Shard: uint32(shard), Item: uint64(item.ID)})
		}
		return shardlog.KeptOutcome{}, err
	})
	if err != nil {
		return fmt.Errorf("restore the subscriptions of %q: %w", item.Name(), err)
	}
	return nil
}

func (s *Service) hasTopicName(log fragment.LogID) (ok bool) {
	s.Meta.View(func(m *fsm.State) {
		if l, exists := m.Log(log); exists {
			name, _ := fsm.SplitPartition(l.Name)
			_, ok = topics.NameOf(name)
		}
	})
	return ok
}

// warnings says how the groups or the cursors are not as they were.
func warnings(item *fsm.TrashItem, noun string, o shardlog.KeptOutcome, refusal string) (all []string) {
	warn := func(format string, args ...any) {
		all = append(all, fmt.Sprintf(format, args...)+fmt.Sprintf(" Check them with: wpd %s list", noun))
	}
	count := func(n int) string {
		if n == 1 {
			return "1 " + noun
		}
		return fmt.Sprintf("%d %ss", n, noun)
	}
	switch {
	case o.Lost && item.Reason == fsm.TrashDeleted:
		warn("Some %ss come back without their positions, because the trash could not keep them all.", noun)
	case o.Lost:
		warn("Some %ss get the positions that they have now, because the trash could not keep all the earlier ones.", noun)
	}
	if o.Lowered > 0 {
		warn("The positions of %s were beyond the end of what is restored, and are set back to that end.", count(o.Lowered))
	}
	if o.Denied > 0 {
		all = append(all, fmt.Sprintf("The positions of %s are not copied, because that needs the permission group. The item stays in the trash with them.", count(o.Denied)))
	}
	if o.Refused > 0 {
		warn("The positions of %s are not restored: %s.", count(o.Refused), refusal)
	}
	return all
}

// ask makes a call at the node that writes a shard's log, and repeats it during a take-over.
func (s *Service) ask(ctx context.Context, log fragment.LogID, q *request) (a *response, _ error) {
	// The router does not pass on a call whose context says that it was forwarded already.
	routed, cancel := context.WithTimeout(s.Context, callPatience)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	policy := retries.RepeatableCursor
	err := policy.Do(func(int) (err error) {
		a, err = s.Router.CarryPositions(routed, log, q, s.Serve)
		return err
	}, func(n int, err error) error {
		if policy.Sleep(routed, n) != nil {
			return err
		}
		return nil
	})
	return a, err
}

// Serve answers a call of wpd.peer.v1.PositionService.
func (s *Service) Serve(ctx context.Context, q *request) (*response, error) {
	if max(q.GetShard(), q.GetForShard()) >= shardlog.Count {
		return nil, fmt.Errorf("%w: the shards are %d and %d, want 0 to %d", api.ErrInvalid, q.GetShard(), q.GetForShard(), shardlog.Count-1)
	}
	if err := s.Meta.Confirm(ctx); err != nil {
		return nil, fmt.Errorf("%w: ask the leader: %v", api.ErrUnavailable, err)
	}
	if q.GetStep() == peerv1.CarryStep_CARRY_STEP_CATCH_UP {
		return &response{}, nil
	}
	var item *fsm.TrashItem
	s.Meta.View(func(m *fsm.State) { item, _ = m.TrashItem(fragment.LogID(q.GetItem())) })
	if item == nil { // it was purged meanwhile, or another call has finished the restore
		return &response{Lost: true}, nil
	}
	shard := int(q.GetShard())
	switch q.GetStep() {
	case peerv1.CarryStep_CARRY_STEP_RESTORE_GROUPS:
		return responseOf(s.Groups.Restore(ctx, shard, item))
	case peerv1.CarryStep_CARRY_STEP_RESTORE_CURSORS:
		return responseOf(s.Cursors.Restore(ctx, shard, item, func() ([]shardlog.KeptPosition, bool, error) { return s.fetchCursors(ctx, item, shard) }))
	case peerv1.CarryStep_CARRY_STEP_RESTORE_SUBSCRIPTIONS:
		return &response{}, s.Subscriptions.Restore(ctx, shard, item)
	case peerv1.CarryStep_CARRY_STEP_LIST_CURSORS:
		return s.listCursors(ctx, item, q)
	}
	return nil, fmt.Errorf("%w: the step %v is unknown", api.ErrInvalid, q.GetStep())
}

func responseOf(o shardlog.KeptOutcome, err error) (*response, error) {
	if err != nil {
		return nil, err
	}
	return &response{Restored: uint32(o.Restored), Lowered: uint32(o.Lowered), Refused: uint32(o.Refused), Lost: o.Lost, Denied: uint32(o.Denied)}, nil
}

func outcomeOf(a *response) shardlog.KeptOutcome {
	return shardlog.KeptOutcome{Restored: int(a.GetRestored()), Lowered: int(a.GetLowered()), Refused: int(a.GetRefused()), Lost: a.GetLost(), Denied: int(a.GetDenied())}
}
