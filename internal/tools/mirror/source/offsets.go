package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// Partition names a partition of the source.
type Partition struct {
	Topic  string
	Number int32
}

// PartitionsOf returns a topic's partitions by number.
func PartitionsOf(t kmsg.MetadataResponseTopic) []Partition {
	all := make([]Partition, len(t.Partitions))
	for i := range all {
		all[i] = Partition{*t.Topic, int32(i)}
	}
	return all
}

// Bounds are the offsets [Start, End) that a partition has.
type Bounds struct {
	Start  int64
	Stable int64 // where the first open transaction begins, or else End
	End    int64
	Leader int32 // the broker that has answered
	Err    error // if it is set, the other fields are not
}

// ListBounds returns an element for each of the partitions.
func ListBounds(ctx context.Context, client *kgo.Client, partitions []Partition) map[Partition]Bounds {
	const earliest, latest, uncommitted, committed = -2, -1, 0, 1
	// The stable offset comes last, so that one below the end means an open transaction, and not growth.
	starts := listOffsets(ctx, client, partitions, earliest, uncommitted)
	ends := listOffsets(ctx, client, partitions, latest, uncommitted)
	stable := listOffsets(ctx, client, partitions, latest, committed)
	all := make(map[Partition]Bounds, len(partitions))
	for _, p := range partitions {
		if err := cmp.Or(starts[p].err, stable[p].err, ends[p].err); err != nil {
			all[p] = Bounds{Err: fmt.Errorf("the source does not tell the offsets: %w", err)}
			continue
		}
		all[p] = Bounds{Start: starts[p].offset, Stable: stable[p].offset, End: max(ends[p].offset, stable[p].offset), Leader: ends[p].broker}
	}
	return all
}

// OffsetsAt returns the offset of each partition's first record with a timestamp from a time on, or
// -1 if it has none. A partition that does not answer is left out.
func OffsetsAt(ctx context.Context, client *kgo.Client, partitions []Partition, t time.Time) map[Partition]int64 {
	offsets := make(map[Partition]int64)
	for p, answer := range listOffsets(ctx, client, partitions, max(t.UnixMilli(), 0), 0) {
		if answer.err == nil {
			offsets[p] = answer.offset
		}
	}
	return offsets
}

type listed struct {
	offset int64
	broker int32
	err    error
}

// listOffsets asks again after UNKNOWN_SERVER_ERROR, which the client takes for final.
func listOffsets(ctx context.Context, client *kgo.Client, partitions []Partition, timestamp int64, isolation int8) map[Partition]listed {
	const tries, pause = 4, 200 * time.Millisecond
	all := listOffsetsOnce(ctx, client, partitions, timestamp, isolation)
	for range tries - 1 {
		partitions = slices.DeleteFunc(slices.Clone(partitions), func(p Partition) bool { return !errors.Is(all[p].err, kerr.UnknownServerError) })
		if len(partitions) == 0 || retry.Sleep(ctx, pause) != nil {
			break
		}
		maps.Copy(all, listOffsetsOnce(ctx, client, partitions, timestamp, isolation))
	}
	return all
}

func listOffsetsOnce(ctx context.Context, client *kgo.Client, partitions []Partition, timestamp int64, isolation int8) map[Partition]listed {
	all := make(map[Partition]listed, len(partitions))
	request := kmsg.NewPtrListOffsetsRequest()
	request.IsolationLevel = isolation
	for i, p := range partitions {
		if i == 0 || partitions[i-1].Topic != p.Topic {
			request.Topics = append(request.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.Topic})
		}
		asked := kmsg.NewListOffsetsRequestTopicPartition()
		asked.Partition = p.Number
		asked.Timestamp = timestamp
		topic := &request.Topics[len(request.Topics)-1]
		topic.Partitions = append(topic.Partitions, asked)
	}
	if len(partitions) == 0 {
		return all
	}
	var failure error
	for _, shard := range client.RequestSharded(ctx, request) {
		if shard.Err != nil {
			failure = shard.Err
			continue
		}
		for _, t := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range t.Partitions {
				all[Partition{t.Topic, p.Partition}] = listed{p.Offset, shard.Meta.NodeID, kerr.ErrorForCode(p.ErrorCode)}
			}
		}
	}
	for _, p := range partitions {
		if _, answered := all[p]; !answered {
			all[p] = listed{err: cmp.Or(failure, error(kerr.UnknownTopicOrPartition))}
		}
	}
	return all
}

// Group is a group of the source, with its offsets in the selected topics.
type Group struct {
	Name    string
	Share   bool // a share group, which has no offsets of this kind
	Offsets map[Partition]Committed
	Err     error // why Offsets may be incomplete
}

// Committed is a group's offset in one partition.
type Committed struct {
	Offset   int64
	Metadata string
}

const groupsPerRequest = 200

// Groups returns, by name, the groups that have offsets in the selected topics or may have some.
// A broker lists only the groups that the login may describe, unless it may describe the cluster: see HiddenGroups.
func (p Patterns) Groups(ctx context.Context, client *kgo.Client) ([]*Group, error) {
	response, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	if err != nil {
		return nil, &Error{fmt.Errorf("list the source's groups: %w", err)}
	}
	byName := make(map[string]*Group)
	var all []*Group
	var asked []kmsg.OffsetFetchRequestGroup
	for _, listed := range response.Groups {
		if byName[listed.Group] != nil { // its coordinator has just moved
			continue
		}
		g := &Group{Name: listed.Group, Share: listed.ProtocolType == "share", Offsets: make(map[Partition]Committed)}
		byName[g.Name] = g
		all = append(all, g)
		if !g.Share {
			g.Err = kerr.CoordinatorNotAvailable // until it answers
			one := kmsg.NewOffsetFetchRequestGroup()
			one.Group = g.Name
			asked = append(asked, one)
		}
	}
	for some := range slices.Chunk(asked, groupsPerRequest) {
		request := kmsg.NewPtrOffsetFetchRequest()
		request.Groups = some
		for _, shard := range client.RequestSharded(ctx, request) {
			p.takeOffsets(shard, byName)
		}
	}
	all = slices.DeleteFunc(all, func(g *Group) bool { return len(g.Offsets) == 0 && g.Err == nil && !g.Share })
	slices.SortFunc(all, func(a, b *Group) int { return cmp.Compare(a.Name, b.Name) })
	return all, ctx.Err()
}

func (p Patterns) takeOffsets(shard kgo.ResponseShard, groups map[string]*Group) {
	if shard.Err != nil {
		for _, asked := range shard.Req.(*kmsg.OffsetFetchRequest).Groups {
			groups[asked.Group].Err = shard.Err
		}
		return
	}
	for _, answer := range shard.Resp.(*kmsg.OffsetFetchResponse).Groups {
		g := groups[answer.Group]
		if g == nil {
			continue
		}
		g.Err = nil
		if answer.ErrorCode != kerr.GroupIDNotFound.Code {
			g.Err = kerr.ErrorForCode(answer.ErrorCode)
		}
		for _, t := range answer.Topics {
			if !p.Match(t.Topic) {
				continue
			}
			for _, partition := range t.Partitions {
				g.Err = cmp.Or(g.Err, kerr.ErrorForCode(partition.ErrorCode))
				if partition.ErrorCode == 0 && partition.Offset >= 0 {
					g.Offsets[Partition{t.Topic, partition.Partition}] = Committed{partition.Offset, *cmp.Or(partition.Metadata, new(""))}
				}
			}
		}
	}
}
