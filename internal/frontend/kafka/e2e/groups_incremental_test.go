package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/node"
)

// consumer is a member with the incremental protocol. Its generation is its epoch.
type consumer struct {
	*member
	pattern, assignor *string
	owned             []kmsg.ConsumerGroupHeartbeatRequestTopic
}

func (w *world) consumer(group, id string) *consumer {
	c := &consumer{member: w.member(group)}
	c.id, c.generation = id, 0
	return c
}

// request has all fields.
func (c *consumer) request() *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{
		Version: int16(min(len(c.id), 1)), // only version 0 leaves the id to the coordinator
		Group:   c.group, MemberID: c.id, MemberEpoch: c.generation, InstanceID: c.instance, RebalanceTimeoutMillis: int32(rebalanceTimeout.Milliseconds()),
		SubscribedTopicNames: c.topics, SubscribedTopicRegex: c.pattern, ServerAssignor: c.assignor,
		Topics: append([]kmsg.ConsumerGroupHeartbeatRequestTopic{}, c.owned...),
	}
}

func (c *consumer) ask(req *kmsg.ConsumerGroupHeartbeatRequest) *kmsg.ConsumerGroupHeartbeatResponse {
	return kafkatest.Ask[*kmsg.ConsumerGroupHeartbeatResponse](c.Conn, req)
}

func (c *consumer) take(resp *kmsg.ConsumerGroupHeartbeatResponse) error {
	if resp.ErrorCode != 0 {
		return kerr.ErrorForCode(resp.ErrorCode)
	}
	if c.id, c.generation = *resp.MemberID, resp.MemberEpoch; resp.Assignment != nil {
		c.owned = nil
		for _, t := range resp.Assignment.Topics {
			c.owned = append(c.owned, kmsg.ConsumerGroupHeartbeatRequestTopic(t))
		}
	}
	return nil
}

func (c *consumer) beat() error { return c.take(c.ask(c.request())) }

// idle sends a heartbeat in which nothing has changed, so it confirms no revocation.
func (c *consumer) idle() error {
	return c.take(c.ask(&kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: c.group, MemberID: c.id, MemberEpoch: c.generation, RebalanceTimeoutMillis: -1}))
}

func (c *consumer) quit(epoch int32) {
	c.w.Helper()
	c.generation, c.owned = epoch, nil
	require.NoError(c.w, c.beat())
	require.Equal(c.w, epoch, c.generation)
	c.generation = 0
}

func (c *consumer) partitions() (all []int32) {
	for _, t := range c.owned {
		all = append(all, t.Partitions...)
	}
	return all
}

func (m *member) describeIncremental() kmsg.ConsumerGroupDescribeResponseGroup {
	return kafkatest.Ask[*kmsg.ConsumerGroupDescribeResponse](m.Conn, &kmsg.ConsumerGroupDescribeRequest{Version: 1, Groups: []string{m.group}}).Groups[0]
}

// converge lets all join, give up partitions, confirm that, and get the others'.
func (w *world) converge(all ...*consumer) {
	w.Helper()
	for range 4 {
		for _, c := range all {
			require.NoError(w, c.beat())
		}
	}
	require.Equal(w, "Stable", all[0].describeIncremental().State)
}

func (w *world) listedOfType(kind string) int {
	return len(kafkatest.Ask[*kmsg.ListGroupsResponse](w.Conn(0), &kmsg.ListGroupsRequest{Version: 5, TypesFilter: []string{kind}}).Groups)
}

func TestAPartitionMovesAfterItsRevocation(t *testing.T) {
	inWorld(t, 1, holdJobs, func(w *world) {
		a, b := w.consumer("g", "a"), w.consumer("g", "")
		require.NoError(w, errors.Join(a.beat(), b.beat(), a.idle(), a.idle(), b.idle()))
		require.Equal(w, [][]int32{{0}, nil}, [][]int32{a.partitions(), b.partitions()})
		require.NoError(w, a.commit(1, 2), "it commits before it gives a partition up")
		require.Equal(w, []string{"g"}, w.listed("Reconciling"))
		before := a.at(0)
		require.NoError(w, errors.Join(a.beat(), b.idle()))
		require.Equal(w, []int32{1}, b.partitions())
		require.Equal(w, kerr.StaleMemberEpoch, before.commit(9, 9))
		fetch := &kmsg.OffsetFetchRequest{Version: 9, Groups: []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberID: &a.id, MemberEpoch: before.generation}}}
		require.Equal(w, kerr.StaleMemberEpoch.Code, kafkatest.Ask[*kmsg.OffsetFetchResponse](a.Conn, fetch).Groups[0].ErrorCode)
		require.Equal(w, []error{kerr.UnknownMemberID, kerr.UnknownMemberID, kerr.NonEmptyGroup}, []error{w.member("g").commit(9), a.heartbeat(), a.delete()})

		g := w.show(w.admin(0), "g")
		require.Equal(w, []string{"consumer", "Stable", "uniform", b.id}, []string{g.Type, g.State, g.Protocol, g.Members[g.Topics[0].Partitions[1].GetMember()].Id})
		require.Equal(w, []int{1, 0}, []int{w.listedOfType("Consumer"), w.listedOfType("classic")})
		for _, d := range kafkatest.Ask[*kmsg.DescribeGroupsResponse](a.Conn, &kmsg.DescribeGroupsRequest{Version: 6, Groups: []string{"g", w.member("none").group}}).Groups {
			require.Equal(w, []any{kerr.GroupIDNotFound.Code, "Dead"}, []any{d.ErrorCode, d.State})
		}

		creates := w.Node(0).Faults.Count(blobtest.Create)
		require.NoError(w, errors.Join(a.beat(), b.idle()))
		require.Equal(w, creates, w.Node(0).Faults.Count(blobtest.Create), "a stable group writes nothing")

		before = a.at(0)
		b.quit(-1)
		require.NoError(w, a.idle())
		require.Len(w, a.partitions(), 2)
		require.NoError(w, before.commit(3), "its epoch has risen, but it has given up nothing")
		a.generation++
		require.Equal(w, kerr.FencedMemberEpoch, a.beat())
		a.quit(-1)
		require.Equal(w, "Empty", a.describeIncremental().State)
		w.settle(w.member("g"))
		require.Equal(w, kerr.GroupIDNotFound.Code, a.describeIncremental().ErrorCode)
		require.Equal(w, map[string]int64{"t/0": 3, "t/1": 2}, a.committed())
	})
}

func TestIncrementalTimeouts(t *testing.T) {
	inWorld(t, 1, func(c *node.Config) { c.Kafka.GroupSession, c.Kafka.GroupHeartbeat = 4*time.Second, time.Second }, func(w *world) {
		stuck, b := w.consumer("g", "stuck"), w.consumer("g", "b")
		join := stuck.request()
		join.RebalanceTimeoutMillis = 2000
		resp := stuck.ask(join)
		require.EqualValues(w, 1000, resp.HeartbeatIntervalMillis)
		require.NoError(w, errors.Join(stuck.take(resp), b.beat(), stuck.idle()))
		time.Sleep(3 * time.Second)
		require.Equal(w, kerr.UnknownMemberID, stuck.idle())
		require.NoError(w, b.idle())
		require.Len(w, b.partitions(), 2)
		time.Sleep(5 * time.Second)
		require.Equal(w, kerr.UnknownMemberID, b.commit(1))
	})
}

func TestIncrementalStaticMembers(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		a, b, next := w.consumer("g", "a"), w.consumer("g", "b"), w.consumer("g", "z")
		a.instance, b.instance, next.instance = new("1"), new("2"), new("1")
		a.assignor, next.assignor = new("range"), new("range")
		w.converge(b, a)
		require.Equal(w, "range", a.describeIncremental().AssignorName)
		require.Equal(w, kerr.UnreleasedInstanceID, next.beat())
		epoch := a.generation
		a.quit(groups.EpochAway)
		w.pass(time.Second)
		w.follow(a.member, b.member, next.member)
		require.NoError(w, errors.Join(b.idle(), next.beat(), b.idle()))
		require.Equal(w, []any{epoch, epoch, []int32{0}, []int32{1}}, []any{next.generation, b.generation, next.partitions(), b.partitions()})
		a.generation = epoch
		require.Equal(w, []error{kerr.FencedInstanceID, kerr.FencedInstanceID}, []error{a.beat(), a.commit(1)})

		remove := &kmsg.LeaveGroupRequest{Version: 5, Group: "g", Members: []kmsg.LeaveGroupRequestMember{{InstanceID: next.instance}}}
		require.Zero(w, kafkatest.Ask[*kmsg.LeaveGroupResponse](a.Conn, remove).Members[0].ErrorCode)
		require.NoError(w, b.idle())
		require.Len(w, b.partitions(), 2)
	})
}

func TestAssignmentsFollowTopics(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		named, matches := w.consumer("g", "a"), w.consumer("h", "a")
		named.topics, matches.topics, matches.pattern = []string{"u1", "u1", "no such"}, nil, new("u|u[0-9]")
		require.NoError(w, errors.Join(named.beat(), matches.beat()))
		expect := func(n int) {
			w.Helper()
			require.NoError(w, errors.Join(named.idle(), matches.idle()))
			require.Len(w, named.partitions(), n)
			require.Equal(w, named.owned, matches.owned)
		}
		w.CreateTopic("u12", 1)
		expect(0)
		w.CreateTopic("u1", 1)
		expect(1)
		kafkatest.Ask[*kmsg.CreatePartitionsResponse](named.Conn, &kmsg.CreatePartitionsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "u1", Count: 3}}})
		expect(3)
		old := named.owned[0].TopicID
		kafkatest.Ask[*kmsg.DeleteTopicsResponse](named.Conn, &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 10_000, TopicNames: []string{"u1"}})
		w.CreateTopic("u1", 3)
		expect(3)
		require.NotEqual(w, old, named.owned[0].TopicID)
		matches.pattern = new("")
		w.converge(matches)
		require.Empty(w, matches.owned)
	})
}

// longTopics returns names that count as about so many bytes of a member. It takes many, because
// a string of the Kafka protocol has less than 32 KiB.
func longTopics(bytes int) (names []string) {
	const count, overhead = 64, 16
	for i := range count {
		names = append(names, fmt.Sprintf("%0*d", bytes/count-overhead, i))
	}
	return names
}

func TestBadHeartbeats(t *testing.T) {
	type request = kmsg.ConsumerGroupHeartbeatRequest
	inWorld(t, 1, nil, func(w *world) {
		c := w.consumer("g", "a")
		for want, changes := range map[int16][]func(*request){
			kerr.InvalidRequest.Code: {
				func(r *request) { r.MemberID = "" }, func(r *request) { r.InstanceID = new("") }, func(r *request) { r.RackID = new("") },
				func(r *request) { r.Group = "" }, func(r *request) { r.MemberEpoch = -3 },
				func(r *request) { r.SubscribedTopicNames = nil }, func(r *request) { r.RebalanceTimeoutMillis = -1 },
			},
			kerr.UnknownMemberID.Code:     {func(r *request) { r.MemberEpoch = 1 }, func(r *request) { r.MemberEpoch = -1 }},
			kerr.UnsupportedAssignor.Code: {func(r *request) { r.ServerAssignor = new("sticky") }},
			128:                           {func(r *request) { r.SubscribedTopicRegex = new("a)(b") }, func(r *request) { r.SubscribedTopicRegex = new(strings.Repeat("a", 4097)) }},
			kerr.GroupMaxSizeReached.Code: {
				func(r *request) { r.MemberID = strings.Repeat("a", 256) }, func(r *request) { r.SubscribedTopicNames = longTopics(2 << 20) },
			},
		} {
			for i, change := range changes {
				req := c.request()
				change(req)
				require.Equal(w, want, c.ask(req).ErrorCode, i)
			}
		}
		require.Empty(w, w.listed())
		require.Equal(w, kerr.InvalidRequest.Code, kafkatest.Ask[*kmsg.FindCoordinatorResponse](c.Conn,
			&kmsg.FindCoordinatorRequest{Version: 6, CoordinatorType: 2, CoordinatorKeys: []string{"share"}}).Coordinators[0].ErrorCode)

		// This member fits, but its target does not.
		w.CreateTopic("wide", 200)
		large := w.consumer("g", "b")
		large.topics = append(longTopics(2<<20-3000), "wide")
		require.NoError(w, c.beat())
		require.Equal(w, kerr.GroupMaxSizeReached, large.beat())
		w.converge(c)
		require.Len(w, c.describeIncremental().Members, 1)
	})
}

// The others keep all but the partitions that move, and the new member needs two heartbeats, with its join.
func TestOneMemberJoinsMany(t *testing.T) {
	members := testenv.Pick(20, 100)
	inWorld(t, 1, nil, func(w *world) {
		w.CreateTopic("wide", int32(10*members))
		all := make([]*consumer, members+1)
		for i := range all {
			all[i] = w.consumer("g", fmt.Sprint(i))
			all[i].topics = []string{"wide"}
		}
		w.converge(all[1:]...)
		require.NoError(w, all[0].beat())
		moved := 0
		for _, c := range all[1:] {
			before := c.partitions()
			require.NoError(w, c.idle())
			require.Subset(w, before, c.partitions())
			if lost := len(before) - len(c.partitions()); lost > 0 {
				require.Equal(w, 1, lost)
				require.NoError(w, c.beat()) // clients confirm at once
				moved++
			}
		}
		require.NoError(w, all[0].idle())
		require.Equal(w, []any{9, 9, "Stable"}, []any{moved, len(all[0].partitions()), all[0].describeIncremental().State})
	})
}

func TestCoordinatorDiesWhileAPartitionMoves(t *testing.T) {
	for _, stored := range []bool{false, true} {
		inWorld(t, 3, nil, func(w *world) {
			a, b := w.consumer("g", "a"), w.consumer("g", "b")
			require.NoError(w, errors.Join(a.beat(), b.beat(), a.idle()))
			epoch := b.generation
			w.dieStoring(stored, func() { require.NoError(w, a.Send(a.request())) })
			_, err := a.Receive()
			require.Error(w, err, "no member has an epoch that is not stored")
			w.follow(a.member, b.member)
			require.NoError(w, b.beat())
			require.Equal(w, stored, len(b.partitions()) == 1)
			require.Equal(w, stored, a.commit(1, 1) == kerr.StaleMemberEpoch)
			w.converge(a, b)
			require.Equal(w, []any{epoch, []int32{0}, []int32{1}}, []any{a.generation, a.partitions(), b.partitions()})
		})
	}
}

func TestRecoveryEmptiesIncrementalGroups(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.produce(3)
		a := w.consumer("g", "a")
		require.NoError(w, errors.Join(a.beat(), a.commit(2)))
		w.Kill(0)
		_, _, admin := w.recovered(w.Store.(*blobtest.Mem).Clone())
		g := w.show(admin, "g")
		require.Equal(w, []any{"consumer", "Empty", []string{"t/0 at 2 lag 1"}}, []any{g.Type, g.State, progress(g)})
		require.Greater(w, g.Generation, a.generation)
	})
}

// rejoin is a classic member's join and sync in an incremental group.
func (m *member) rejoin(holds ...int32) (assigned []int32) {
	m.w.Helper()
	req := m.joinRequest()
	req.Version, req.Protocols[0].Metadata = 3, (&kmsg.ConsumerMemberMetadata{
		Version: 1, Topics: m.topics, OwnedPartitions: []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: m.topics[0], Partitions: holds}},
	}).AppendTo(nil)
	require.NoError(m.w, m.Send(req))
	require.Empty(m.w, m.endJoin().LeaderID)
	var a kmsg.ConsumerMemberAssignment
	data, err := m.sync()
	require.NoError(m.w, errors.Join(err, a.ReadFrom(data)))
	for _, t := range a.Topics {
		assigned = append(assigned, t.Partitions...)
	}
	return assigned
}

func TestALiveGroupChangesItsProtocol(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		a, b, c := w.member("g"), w.member("g"), w.consumer("g", "c")
		w.settle(a, b)
		b.leave()
		require.NoError(w, c.beat())
		require.Equal(w, []int32{1}, c.partitions())
		require.NoError(w, a.commit(5))
		require.Equal(w, kerr.RebalanceInProgress, a.heartbeat())
		require.Equal(w, []int32{0}, a.rejoin(0))
		require.NoError(w, a.heartbeat())

		c.quit(-1)
		require.Equal(w, kerr.RebalanceInProgress, a.heartbeat())
		require.Equal(w, []int32{0, 1}, a.rejoin(0))
		require.Equal(w, kerr.RebalanceInProgress, a.heartbeat())
		require.NoError(w, a.commit(6, 6))
		require.Equal(w, 1, w.listedOfType("classic"))

		w.join(a) // its assignor has data of its own, as that of Kafka Streams has
		own := a.syncRequest(a)
		own.GroupAssignment[0].MemberAssignment = (&kmsg.ConsumerMemberAssignment{UserData: []byte("tasks")}).AppendTo(nil)
		require.Zero(w, kafkatest.Ask[*kmsg.SyncGroupResponse](a.Conn, own).ErrorCode)
		require.Equal(w, kerr.UnsupportedVersion, c.beat())
		require.NoError(w, a.heartbeat())
	})
}

// Members of both protocols come and go, responses are lost, and the coordinator restarts.
func TestNoPartitionHasTwoOwners(t *testing.T) {
	for seed := range testenv.Pick[uint64](2, 40) {
		inWorld(t, 1, nil, func(w *world) {
			w.CreateTopic("u", 9)
			rnd, all := rand.New(rand.NewPCG(seed, 0)), make([]*consumer, 6)
			holds := make([][]int32, len(all)) // until it has confirmed that it does not
			for i := range all {
				all[i] = w.consumer("g", []string{"a", "b", "c", "d", "", ""}[i])
				all[i].topics, all[i].assignor = []string{"u"}, new([]string{"uniform", "range"}[seed%2])
			}
			step := func(i, action int) {
				switch c, classic := all[i], i >= 4; {
				case classic && action == 0 && c.id != "":
					c.leave()
					c.id, holds[i] = "", nil
				case classic:
					if c.id == "" || c.heartbeat() != nil {
						holds[i] = c.rejoin(holds[i]...)
					}
				case action == 0 && i > 0 && c.generation > 0:
					c.quit(-1)
					holds[i] = nil
				case action == 1:
					require.Zero(w, c.ask(c.request()).ErrorCode, seed)
					holds[i] = c.partitions()
				case action == 2 && c.generation > 0:
					require.NoError(w, c.idle(), seed)
					holds[i] = append(holds[i], c.partitions()...)
				default:
					holds[i] = c.partitions()
					require.NoError(w, c.beat(), seed)
					holds[i] = append(holds[i], c.partitions()...)
				}
				holds[i] = slices.Compact(slices.Sorted(slices.Values(holds[i])))
				each := slices.Sorted(slices.Values(slices.Concat(holds...)))
				require.Len(w, slices.Compact(each), len(each), "seed %d: %v", seed, holds)
			}
			step(0, -1)
			for n := range 300 {
				if step(rnd.IntN(len(all)), rnd.IntN(6)); n == 150 {
					w.pass(0)
					for _, c := range all {
						w.follow(c.member)
					}
				}
			}
			for n := range 5 * len(all) {
				step(n%len(all), -1)
			}
			require.Len(w, slices.Concat(holds...), 9, seed)
			require.Equal(w, "Stable", all[0].describeIncremental().State, seed)
		})
	}
}
