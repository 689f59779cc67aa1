package e2e

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

func TestLimitsOfMembers(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		m := w.member("g")
		for want, changes := range map[error][]func(*kmsg.JoinGroupRequest){
			kerr.InvalidGroupID: {
				func(r *kmsg.JoinGroupRequest) { r.Group = "" },
				func(r *kmsg.JoinGroupRequest) { r.Group = "a\nb" },
				func(r *kmsg.JoinGroupRequest) { r.Group = strings.Repeat("g", 256) },
			},
			kerr.InvalidSessionTimeout: {
				func(r *kmsg.JoinGroupRequest) { r.SessionTimeoutMillis = 999 },
				func(r *kmsg.JoinGroupRequest) { r.SessionTimeoutMillis = 1_800_001 },
			},
			kerr.InconsistentGroupProtocol: {func(r *kmsg.JoinGroupRequest) { r.Protocols = nil }},
			kerr.UnknownMemberID:           {func(r *kmsg.JoinGroupRequest) { r.MemberID = "made up" }},
			kerr.GroupMaxSizeReached: {
				func(r *kmsg.JoinGroupRequest) { r.Protocols[0].Metadata = make([]byte, 2<<20) },
				func(r *kmsg.JoinGroupRequest) { r.Protocols = make([]kmsg.JoinGroupRequestProtocol, 33) },
				func(r *kmsg.JoinGroupRequest) { r.InstanceID = new(strings.Repeat("i", 256)) },
			},
		} {
			for i, change := range changes {
				req := m.joinRequest()
				change(req)
				require.Equal(w, want, m.tryJoin(req), i)
			}
		}
		for range 1000 {
			require.Equal(w, kerr.MemberIDRequired, m.tryJoin(m.joinRequest()))
		}
		require.Equal(w, kerr.GroupMaxSizeReached, m.tryJoin(m.joinRequest()))
		time.Sleep(sessionTimeout + time.Second) // the ids that were not used expire
		w.join(m)
		huge := m.syncRequest(m)
		huge.GroupAssignment[0].MemberAssignment = make([]byte, 2<<20)
		require.Equal(w, kerr.GroupMaxSizeReached.Code, kafkatest.Ask[*kmsg.SyncGroupResponse](m.Conn, huge).ErrorCode)
		w.settle(m)
	})
}

func TestLimitsOfOffsets(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, nil, func(w *world) {
		var same []*member // of one shard
		for _, name := range inShard("g", 4) {
			same = append(same, w.member(name))
		}
		m, metadata := same[0], strings.Repeat("m", 4096)
		w.CreateTopic("wide", 600)
		require.Equal(w, kerr.OffsetMetadataTooLarge, m.send(m.commitRequest("t", metadata+"m", 1)))
		require.Equal(w, kerr.UnknownTopicOrPartition, m.commit(1, 2, 3))
		require.Equal(w, kerr.UnknownTopicOrPartition, m.send(m.commitRequest("no such", "", 1)))
		require.Equal(w, kerr.InvalidCommitOffsetSize, m.send(m.commitRequest("wide", metadata, make([]int64, 600)...)))
		require.Equal(w, map[string]int64{"t/0": 1, "t/1": 2}, m.committed())

		fill := func(m *member) error { return m.send(m.commitRequest("wide", metadata, make([]int64, 500)...)) }
		w.settle(same[3])
		require.NoError(w, errors.Join(fill(same[0]), fill(same[1])))
		require.Equal(w, kerr.InvalidCommitOffsetSize, fill(same[2]))
		require.NoError(w, m.commit(5, 6), "what exists goes on in a full shard")
		w.settle(same[3])
		asked := &kmsg.OffsetFetchRequest{Version: 7, Group: m.group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "wide", Partitions: make([]int32, 50_000)}}}
		got := kafkatest.Ask[*kmsg.OffsetFetchResponse](m.Conn, asked).Topics[0].Partitions
		require.Len(w, got, 1, "a partition is answered once")
		require.Equal(w, metadata, *got[0].Metadata)

		kafkatest.Ask[*kmsg.DeleteTopicsResponse](m.Conn, &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 10_000, TopicNames: []string{"wide"}})
		w.CreateTopic("wide", 500)
		time.Sleep(time.Second)
		require.NoError(w, fill(same[2]), "the offsets in a deleted topic make room")
	})
}

func TestOffsetDelete(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.CreateTopic("u", 1)
		m, first := w.member("g"), []kmsg.OffsetDeleteRequestTopicPartition{{}}
		req := &kmsg.OffsetDeleteRequest{Group: "g", Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: "t", Partitions: first}, {Topic: "u", Partitions: first}}}
		require.Equal(w, kerr.GroupIDNotFound.Code, kafkatest.Ask[*kmsg.OffsetDeleteResponse](m.Conn, req).ErrorCode)
		w.settle(m)
		require.NoError(w, errors.Join(m.commit(1), m.send(m.commitRequest("u", "", 2))))
		got := kafkatest.Ask[*kmsg.OffsetDeleteResponse](m.Conn, req).Topics
		require.Equal(w, []int16{kerr.GroupSubscribedToTopic.Code, 0}, []int16{got[0].Partitions[0].ErrorCode, got[1].Partitions[0].ErrorCode})
		require.Equal(w, map[string]int64{"t/0": 1}, m.committed())
	})
}

func (w *world) gc() {
	w.Helper()
	_, err := w.Client().RunGC(w.Context())
	require.NoError(w, err)
}

// pass lets time pass while the only node is stopped, which costs nothing.
func (w *world) pass(d time.Duration) {
	w.Stop(0)
	time.Sleep(d)
	w.Start(0)
	w.AwaitBrokers()
}

func TestEmptyGroupsExpire(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		unused, idle, repeats, abandoned := w.member("unused"), w.member("idle"), w.member("repeats"), w.member("abandoned")
		w.settle(unused)
		unused.leave()
		w.settle(abandoned)
		for offset := range int64(100) {
			require.NoError(w, idle.commit(offset))
		}
		require.NoError(w, errors.Join(repeats.commit(1), abandoned.commit(1)))

		w.pass(groups.RetentionDefault - time.Hour)
		w.gc() // no client has asked for a coordinator, but the abandoned member's session ends
		time.Sleep(2 * sessionTimeout)
		node.MemberOf(w.Node(0).Node()).View(func(s *fsm.State) {
			l, _ := s.LogByName(shardLog("idle"))
			require.Greater(w, int(l.First), 60, "the shard's log is trimmed to its last snapshot")
		})
		require.ElementsMatch(w, []string{"idle", "repeats", "abandoned"}, w.listed("Empty"))
		require.NoError(w, repeats.at(0).commit(1))

		const afterLongStop = 24*time.Hour + time.Minute // until then no offset expires
		w.pass(afterLongStop)
		w.gc()
		require.ElementsMatch(w, []string{"repeats", "abandoned"}, w.listed())
		w.pass(groups.RetentionDefault)
		w.gc()
		require.ElementsMatch(w, []string{"repeats", "abandoned"}, w.listed(), "their consumers could not come while the node was stopped")
		w.pass(afterLongStop)
		w.gc()
		require.Empty(w, w.listed())
		require.Empty(w, idle.at(0).committed())
	})
}

// Each group commits once a second, at its own moment. The request budget pays for about 16 creates a second.
func TestCostOfManyGroups(t *testing.T) {
	t.Parallel()
	const seconds = 10
	cases := []struct {
		journal    bool
		latency    time.Duration
		createsMax float64
	}{{false, time.Microsecond, 25}, {false, 25 * time.Millisecond, 25}, {true, 25 * time.Millisecond, 5}}
	for _, c := range testenv.Cases(cases[:1], cases) {
		journal, latency, createsMax := c.journal, c.latency, c.createsMax
		commits := map[int]uint64{}
		counts := testenv.Pick([]int{20, 100}, []int{50, 1000})
		for _, n := range counts {
			configure := func(c *node.Config) {
				c.Kafka.GroupJournal, c.RequestBudget = journal, 250
				holdJobs(c)
			}
			inWorld(t, 3, configure, func(w *world) {
				all := make([]*member, n)
				for i := range all {
					all[i] = w.member(fmt.Sprint("g", i))
				}
				for _, i := range w.All() {
					w.Node(i).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Delay: latency})
				}
				run := func(from, to int64) {
					var wg sync.WaitGroup
					began := time.Now()
					for i, m := range all {
						wg.Go(func() {
							for offset := from; offset < to; offset++ {
								time.Sleep(time.Until(began.Add(time.Duration(offset-from)*time.Second + time.Duration(i)*time.Second/time.Duration(n))))
								assert.NoError(w, m.commit(offset))
							}
						})
					}
					wg.Wait()
					require.Less(w, time.Since(began), time.Duration(to-from+1)*time.Second, "the commits keep up")
				}
				count := func() (creates [3]int, index uint64) {
					for i := range creates {
						creates[i] = w.Node(i).Faults.Count(blobtest.Create)
					}
					node.MemberOf(w.Node(w.Leader()).Node()).View(func(s *fsm.State) { index = s.AppliedIndex() })
					return creates, index
				}
				run(0, seconds) // uses up the burst of writes
				before, index := count()
				run(seconds, 2*seconds)
				after, last := count()
				commits[n] = last - index
				most := float64(max(after[0]-before[0], after[1]-before[1], after[2]-before[2])) / seconds
				t.Logf("journal=%v, bucket at %v, %d groups: %d Raft commits in %d s, at most %.1f creates a second and node", journal, latency, n, commits[n], seconds, most)
				require.LessOrEqual(w, most, createsMax)
			})
		}
		require.LessOrEqual(t, commits[counts[1]], commits[counts[0]]+3, "each node's chain may be cut once")
	}
}

// In fake time, only the waits for the bucket and the network count.
func TestBusyGroupsDoNotTakeTurns(t *testing.T) {
	const latency, commits = 25 * time.Millisecond, 20
	for most, names := range map[float64][]string{1.2: inShard("g", 5), 1.6: {"g0", "g1", "g2", "g3", "g4"}} {
		inWorld(t, 1, nil, func(w *world) {
			w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Delay: latency})
			alone, ratio := w.timeCommits(names, commits)
			require.GreaterOrEqual(w, alone, commits*latency)
			require.LessOrEqual(w, ratio, most)
		})
	}
}

// It gives figures of docs/reference/benchmarks.md.
func TestBusyGroupsOnProfile(t *testing.T) {
	testenv.FullOnly(t, "it only measures")
	const commits = 500
	for _, names := range [][]string{inShard("g", 5), {"g0", "g1", "g2", "g3", "g4"}} {
		inWorld(t, 1, nil, func(w *world) {
			alone, _ := w.timeCommits(names, commits)
			require.Greater(w, alone, commits*cloudmodel.S3().Create.P50/2, "the profile had no effect")
		}, testcluster.WithHedging(), testcluster.WithStore(blobtest.LikeS3(blobtest.NewMem(), 1)))
	}
}

// timeCommits returns the time of the first group's commits, and how many times as long those of all groups take together.
func (w *world) timeCommits(names []string, commits int64) (alone time.Duration, ratio float64) {
	var all []*member
	for i, name := range names {
		all = append(all, w.member(name))
		require.NoError(w, all[i].commit(0))
	}
	run := func(some []*member) time.Duration {
		var wg sync.WaitGroup
		began := time.Now()
		for _, m := range some {
			wg.Go(func() {
				for offset := range commits {
					assert.NoError(w, m.commit(offset+1))
				}
			})
		}
		wg.Wait()
		return time.Since(began)
	}
	alone = run(all[:1])
	ratio = float64(run(all)) / float64(alone)
	w.Logf("%v: a commit takes %.2f times as long as alone", names, ratio)
	return alone, ratio
}
