package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// expiryRounds is how many rounds before its expiry in wpd a group's offsets are sent again.
const expiryRounds = 3

// ownGroups is wpd's list of groups at the start of a round.
type ownGroups struct {
	byName   map[string]*logv1.Group
	complete bool      // every coordinator has answered
	renewBy  time.Time // a group that expires before then needs its offsets again
}

// listOwnGroups lets a round see which groups wpd has lost, without a call for each.
func listOwnGroups(ctx context.Context, admin *client.Admin, calls *semaphore.Weighted) (ownGroups, error) {
	own := ownGroups{byName: make(map[string]*logv1.Group), complete: true}
	request := &logv1.ListGroupsRequest{}
	for {
		var page *logv1.ListGroupsResponse
		err := call(ctx, calls, func() (err error) {
			page, err = admin.Groups().ListGroups(ctx, request)
			return err
		})
		if err != nil {
			return ownGroups{}, fmt.Errorf("list wpd's groups: %w", err)
		}
		own.complete = own.complete && len(page.GetUnavailable()) == 0
		for _, g := range page.GetGroups() {
			own.byName[g.GetName()] = g
			request.After = g.GetName()
		}
		if !page.GetMore() || len(page.GetGroups()) == 0 {
			return own, nil
		}
	}
}

// confirms reports whether the outcome of the last call for a group and a topic still holds.
func (o ownGroups) confirms(key groupTopic, last sent) bool {
	g := o.byName[key.group]
	if g == nil {
		return !o.complete
	}
	hasTopic := slices.ContainsFunc(g.GetTopics(), func(t *logv1.GroupTopic) bool { return t.GetName() == key.topic })
	running := g.GetMemberCount() > 0
	if last.err != nil {
		return hasTopic || running
	}
	return hasTopic && !running && time.UnixMicro(g.GetExpiresMicros()).After(o.renewBy)
}

// compareKept says where a group that keeps its own offsets in a topic is behind the source's; "" if it is nowhere.
func (r *round) compareKept(ctx context.Context, key groupTopic, given map[int32]*logv1.GivenOffset) (string, error) {
	var answer *logv1.GetGroupResponse
	err := call(ctx, r.m.calls, func() (err error) {
		answer, err = r.m.cfg.Admin.Groups().GetGroup(ctx, &logv1.GetGroupRequest{Name: key.group})
		return err
	})
	if err != nil && !errors.Is(err, api.ErrNotFound) {
		return "", fmt.Errorf("read its offsets in wpd: %w", err)
	}
	own := make(map[int32]int64)
	for _, t := range answer.GetGroup().GetTopics() {
		for _, p := range t.GetPartitions() {
			if t.GetName() == key.topic && p.Offset != nil {
				own[p.GetPartition()] = p.GetOffset()
			}
		}
	}
	var behind []string
	for _, partition := range slices.Sorted(maps.Keys(given)) {
		want := given[partition].GetOffset()
		switch have, committed := own[partition]; {
		case !committed:
			behind = append(behind, fmt.Sprintf("partition %d has no offset in wpd and %d at the source", partition, want))
		case have < want:
			behind = append(behind, fmt.Sprintf("partition %d is at %d in wpd and at %d at the source", partition, have, want))
		}
	}
	return firstFew(behind, ", "), nil
}

// behindErr describes the kept groups that are behind the source; nil if none is.
func (s GroupStatus) behindErr() error {
	var behind []string
	for _, kept := range s.Kept {
		if kept.Behind != "" {
			behind = append(behind, fmt.Sprintf("%q in %s, where %s", kept.Group, kept.Topic, kept.Behind))
		}
	}
	if len(behind) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrGroupBehind, firstFew(behind, "; "))
}

// firstFew joins as many texts as an error message can bear.
func firstFew(texts []string, separator string) string {
	const most = 4
	if len(texts) <= most {
		return strings.Join(texts, separator)
	}
	return fmt.Sprintf("%s%sand %d more", strings.Join(texts[:most], separator), separator, len(texts)-most)
}
