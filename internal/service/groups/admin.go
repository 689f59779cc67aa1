package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/topics"
)

// The node that a client calls checks the permissions, and passes the call on to the coordinator.

const (
	pageBytes = 2 << 20
	// listPatience bounds a list's wait for one coordinator, so that the others' groups are listed.
	listPatience = 8 * time.Second
)

// Remote is another node's Admin.
type Remote interface {
	ListGroups(context.Context, *logv1.ListGroupsRequest) (*logv1.ListGroupsResponse, error)
	GetGroup(context.Context, *logv1.GetGroupRequest) (*logv1.GetGroupResponse, error)
	ResetGroup(context.Context, *logv1.ResetGroupRequest) (*logv1.ResetGroupResponse, error)
	DeleteGroup(context.Context, *logv1.DeleteGroupRequest) (*logv1.DeleteGroupResponse, error)
}

// Admin is wpd.log.v1.GroupService.
type Admin struct {
	logv1.UnimplementedGroupServiceServer
	s *Service
}

// Admin returns the calls of wpd group.
func (s *Service) Admin() *Admin { return &Admin{s: s} }

// atCoordinator makes a call at the node that writes a shard's log.
func atCoordinator[Q, A any](ctx context.Context, s *Service, log fragment.LogID, repeatable bool, q Q,
	remote func(Remote, context.Context, Q) (A, error), local func(context.Context, Q) (A, error),
) (a A, err error) {
	if s.cfg.ReadOnly {
		return local(ctx, q)
	}
	var atLoss error // not retried, so that the caller learns the reason before its deadline
	err = s.shards.Retry(ctx, repeatable, func() error {
		if _, err := s.shards.Place(ctx, log); err != nil {
			return err
		}
		err := s.cfg.AtWriter(ctx, log, repeatable, func(ctx context.Context, other Remote) (err error) {
			if other != nil {
				a, err = remote(other, ctx, q)
			} else {
				a, err = local(ctx, q)
			}
			return err
		})
		if errors.Is(err, shardlog.ErrAwaitsLoss) {
			atLoss = err
			return nil
		}
		if errors.Is(err, api.ErrMoved) && !rpc.Forwarded(ctx) {
			return fmt.Errorf("%w: %v", api.ErrUnavailable, err)
		}
		return err
	})
	return a, cmp.Or(err, atLoss)
}

// find checks the permission on a group with allow, and returns the log of its shard.
func (a *Admin) find(ctx context.Context, name string, allow func(group string) error) (fragment.LogID, error) {
	if err := cmp.Or(CheckName(name), allow(name)); err != nil {
		return 0, err
	}
	if a.s.shards.Log(ShardOf(name)) == 0 {
		if err := a.s.shards.Confirm(ctx); err != nil {
			return 0, err
		}
	}
	if log := a.s.shards.Log(ShardOf(name)); log != 0 {
		return log, nil
	}
	return 0, notFound(name)
}

// Visible returns a copy of a group without the topics that a caller may not know of. It counts those.
func Visible(g *logv1.Group, sees func(log string) bool) *logv1.Group {
	g = proto.CloneOf(g)
	all := len(g.Topics)
	g.Topics = slices.DeleteFunc(g.Topics, func(t *logv1.GroupTopic) bool {
		log, err := topics.LogName(t.GetName())
		return err != nil || !sees(log)
	})
	g.HiddenTopics += uint32(all - len(g.Topics))
	return g
}

// visibleTo is Visible, and leaves the names of tokens to administrators.
func visibleTo(g *logv1.Group, caller *auth.Call) *logv1.Group {
	g = Visible(g, caller.Sees)
	if !caller.IsAdmin() {
		g.Token, g.TokenMetricsLabel = "", ""
	}
	return g
}

// ListGroups implements logv1.GroupServiceServer.
func (a *Admin) ListGroups(ctx context.Context, r *logv1.ListGroupsRequest) (*logv1.ListGroupsResponse, error) {
	if r.GetShard() >= shardlog.Count {
		return nil, fmt.Errorf("%w: the shard is %d, want 0 to %d", api.ErrInvalid, r.GetShard(), shardlog.Count-1)
	}
	all, err := a.list(ctx, r)
	if err != nil {
		return nil, err
	}
	caller := auth.From(ctx)
	bytes := 0
	page := &logv1.ListGroupsResponse{Unavailable: all.Unavailable}
	for _, g := range all.Groups {
		if !caller.SeesGroup(g.Name) {
			continue
		}
		// No request can ask for the groups after the empty name, so a page does not end with it.
		full := bytes >= pageBytes && len(page.Groups) > 1
		if full && r.Shard == nil {
			page.More = true
			break
		}
		g = visibleTo(g, caller)
		page.Groups = append(page.Groups, g)
		bytes += proto.Size(g)
	}
	return page, nil
}

// All returns all groups, by name. It checks no permissions.
func (a *Admin) All(ctx context.Context) (*logv1.ListGroupsResponse, error) {
	return a.list(ctx, &logv1.ListGroupsRequest{})
}

func (a *Admin) list(ctx context.Context, r *logv1.ListGroupsRequest) (*logv1.ListGroupsResponse, error) {
	s, all := a.s, &logv1.ListGroupsResponse{}
	if err := s.shards.Confirm(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, listPatience)
	defer cancel()
	var mu sync.Mutex
	var err error
	all.Groups, err = eachShard(s, func(shard int) ([]*logv1.Group, error) {
		if r.Shard != nil && int(r.GetShard()) != shard {
			return nil, nil
		}
		q := &logv1.ListGroupsRequest{Prefix: r.GetPrefix(), After: r.GetAfter(), Shard: new(uint32(shard)), PositionsIn: r.GetPositionsIn()}
		some, err := atCoordinator(ctx, s, s.shards.Log(shard), true, q, Remote.ListGroups, s.listHere)
		if err != nil && r.Shard == nil {
			mu.Lock()
			defer mu.Unlock()
			all.Unavailable = append(all.Unavailable, fmt.Sprintf("the groups of shard %d: %v", shard, err))
			return nil, nil
		}
		return some.GetGroups(), err
	})
	slices.SortFunc(all.Groups, func(a, b *logv1.Group) int { return cmp.Compare(a.Name, b.Name) })
	return all, err
}

func (s *Service) listHere(ctx context.Context, r *logv1.ListGroupsRequest) (*logv1.ListGroupsResponse, error) {
	all, err := s.listShard(ctx, int(r.GetShard()), true)
	all = slices.DeleteFunc(all, func(d Description) bool {
		return r.GetAfter() != "" && d.Name <= r.GetAfter() || !strings.HasPrefix(d.Name, r.GetPrefix())
	})
	if topic := r.GetPositionsIn(); topic != "" {
		return &logv1.ListGroupsResponse{Groups: s.positionsIn(all, topic)}, err
	}
	answer := &logv1.ListGroupsResponse{Groups: s.report(ctx, all, api.Level{})}
	for _, g := range answer.Groups {
		g.Members = nil
		for _, t := range g.Topics {
			t.Partitions = nil
		}
	}
	return answer, err
}

// GetGroup implements logv1.GroupServiceServer.
func (a *Admin) GetGroup(ctx context.Context, r *logv1.GetGroupRequest) (*logv1.GetGroupResponse, error) {
	g, err := a.get(ctx, r.GetName(), r.GetHistory())
	if err != nil {
		return nil, err
	}
	return &logv1.GetGroupResponse{Group: visibleTo(g, auth.From(ctx))}, nil
}

func (a *Admin) get(ctx context.Context, name string, withHistory bool) (*logv1.Group, error) {
	log, err := a.find(ctx, name, auth.From(ctx).AllowDescribeGroup)
	if err != nil {
		return nil, err
	}
	answer, err := atCoordinator(ctx, a.s, log, true, &logv1.GetGroupRequest{Name: name, History: withHistory}, Remote.GetGroup,
		func(ctx context.Context, _ *logv1.GetGroupRequest) (*logv1.GetGroupResponse, error) {
			d, err := a.s.describe(ctx, name)
			if err != nil {
				return nil, err
			}
			g := a.s.report(ctx, []Description{d}, api.Level{Linearizable: true})[0]
			if withHistory {
				a.s.addHistory(g, d.serial)
			}
			return &logv1.GetGroupResponse{Group: g}, nil
		})
	return answer.GetGroup(), err
}

// DeleteGroup implements logv1.GroupServiceServer.
func (a *Admin) DeleteGroup(ctx context.Context, r *logv1.DeleteGroupRequest) (*logv1.DeleteGroupResponse, error) {
	if err := a.s.shards.Writable(); err != nil {
		return nil, err
	}
	if !rpc.Forwarded(ctx) {
		auth.From(ctx).Audit("group", r.GetName())
	}
	log, err := a.find(ctx, r.GetName(), auth.From(ctx).AllowGroup)
	if err != nil {
		return nil, err
	}
	answer, err := atCoordinator(ctx, a.s, log, false, r, Remote.DeleteGroup, func(ctx context.Context, r *logv1.DeleteGroupRequest) (*logv1.DeleteGroupResponse, error) {
		return &logv1.DeleteGroupResponse{}, a.s.remove(ctx, r.GetName())
	})
	if !rpc.Forwarded(ctx) {
		changelog.GroupDeleted(ctx, a.s.cfg.Logger, r.GetName(), err)
	}
	return answer, err
}
