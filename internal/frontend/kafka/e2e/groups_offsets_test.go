package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
)

// commitAndFetch commits the version as the offset, with the leader epoch 7, and reads it back.
func (m *member) commitAndFetch(version int16) kmsg.OffsetFetchResponseTopicPartition {
	req := m.commitRequest("t", "", int64(version))
	req.Version, req.RetentionTimeMillis, req.Topics[0].Partitions[0].LeaderEpoch = version, -1, 7
	require.NoError(m.w, m.send(req))
	return m.fetch(min(version, 7))
}

func (m *member) fetch(version int16) kmsg.OffsetFetchResponseTopicPartition {
	req := &kmsg.OffsetFetchRequest{Version: version, Group: m.group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
	return kafkatest.Ask[*kmsg.OffsetFetchResponse](m.Conn, req).Topics[0].Partitions[0]
}

func TestTheEmptyGroupCommitsInEveryVersion(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		m := w.member("")
		for version := range int16(10) {
			got := m.commitAndFetch(version)
			require.EqualValues(w, version, got.Offset)
			require.Equal(w, map[bool]int32{false: -1, true: 7}[version >= 6], got.LeaderEpoch)
		}
		w.pass(time.Second)
		m = m.at(0)
		require.EqualValues(w, 7, m.fetch(7).LeaderEpoch)
		require.Equal(w, kerr.InvalidGroupID, m.heartbeat())
		require.Equal(w, []string{""}, w.listed())
		page, err := w.admin(0).ListGroups(w.Context(), &logv1.ListGroupsRequest{})
		require.NoError(w, err)
		require.Len(w, page.Groups, 1)
		require.NoError(w, m.delete())
	})
}

func TestGroupWithEntriesOfTheFirstVersionGoesOn(t *testing.T) {
	onRecorded(t, "group", func(t *testing.T, c *kafkatest.Cluster, _ *kafkatest.Conn) {
		w := &world{t, c}
		m := w.member("g")
		stored := m.fetch(7)
		require.EqualValues(w, 7, stored.Offset)
		require.EqualValues(w, -1, stored.LeaderEpoch)
		m.id = w.show(w.admin(0), "g").Members[0].Id
		m.generation = 1
		require.NoError(w, m.heartbeat())

		require.NoError(w, w.consumer("g", "c").beat())
		m.commitAndFetch(8)
		w.pass(time.Second)
		require.EqualValues(w, 7, m.at(0).fetch(7).LeaderEpoch)
		require.Len(w, m.at(0).describeIncremental().Members, 2)
	})
}

func TestOffsetsExpire(t *testing.T) {
	inWorld(t, 1, func(c *node.Config) { c.Kafka.GroupRetention = 2 * time.Hour }, func(w *world) {
		w.CreateTopic("u", 1)
		classic, incremental, repeats := w.member("classic"), w.consumer("incremental", "a"), w.member("repeats")
		incremental.topics, incremental.pattern = nil, new("t")
		w.settle(classic)
		w.settle(repeats)
		w.converge(incremental)
		all := []*member{classic, incremental.member, repeats, w.member("short"), w.member("long"), w.member("plain")}
		for _, m := range all {
			req := m.commitRequest("u", "", 1)
			if own := map[string]time.Duration{"short": time.Minute, "long": 4 * time.Hour}[m.group]; own != 0 {
				req.Version, req.RetentionTimeMillis = 4, own.Milliseconds()
			}
			require.NoError(w, errors.Join(m.commit(1), m.send(req)))
		}
		later := func() (kept []string) {
			w.pass(90 * time.Minute)
			w.gc()
			for _, m := range all {
				offsets := m.at(0).committed()
				kept = append(kept, strings.Repeat("t", int(offsets["t/0"]))+strings.Repeat("u", int(offsets["u/0"])))
			}
			return kept
		}
		require.Equal(w, []string{"tu", "tu", "tu", "t", "tu", "tu"}, later())
		require.NoError(w, repeats.at(0).send(repeats.commitRequest("u", "", 1)))
		require.Equal(w, []string{"t", "t", "tu", "", "u", ""}, later())
		require.Equal(w, []string{"t", "t", "t", "", "", ""}, later())
		require.Len(w, w.listed(), 3)
	})
}

// A quiet partition gets no commits, so its offset may be older than the retention when the members stop.
func TestRetentionCountsFromTheLastMember(t *testing.T) {
	inWorld(t, 1, func(c *node.Config) { c.Kafka.GroupRetention = 2 * time.Hour }, func(w *world) {
		leaves, dies := w.member("leaves"), w.member("dies")
		w.settle(leaves)
		w.settle(dies)
		require.NoError(w, errors.Join(leaves.commit(1), dies.commit(1)))
		requireOffsets := func(want map[string]int64) {
			w.Helper()
			w.gc()
			require.Equal(w, want, leaves.at(0).committed())
			require.Equal(w, want, dies.at(0).committed())
		}
		w.pass(3 * time.Hour)
		requireOffsets(map[string]int64{"t/0": 1})

		leaves.at(0).leave()
		w.Await("both groups are empty", func() bool {
			time.Sleep(sessionTimeout / 4)
			return len(w.listed("Empty")) == 2
		})
		w.pass(90 * time.Minute)
		requireOffsets(map[string]int64{"t/0": 1})
		w.pass(time.Hour)
		requireOffsets(map[string]int64{})
	})
}

// inShard returns n names of shard 0.
func inShard(prefix string, n int) (names []string) {
	for i := 0; len(names) < n; i++ {
		if name := fmt.Sprint(prefix, i); groups.ShardOf(name) == 0 {
			names = append(names, name)
		}
	}
	return names
}

func TestATokenCannotFillAShard(t *testing.T) {
	registries := map[string]*prometheus.Registry{}
	inWorld(t, 2, func(c *node.Config) {
		registries[c.Name] = prometheus.NewRegistry()
		c.Registerer, c.Kafka.GroupTokenPercent = registries[c.Name], 1
	}, func(w *world) {
		ctx, root, secrets := w.Context(), w.admin(0), map[string]string{}
		w.CreateTopic("secret", 1)
		for name, prefix := range map[string]string{"a": "a.", "a2": "a.", "b": "b."} {
			var err error
			_, secrets[name], err = w.Client().CreateToken(ctx, name, wpd.TokenConfig{Allow: []string{"group:" + prefix + "*", "read:t"}})
			require.NoError(w, err)
		}
		names, metadata := inShard("a.", 7), strings.Repeat("m", 3860) // five such groups fill 1 % of 4 MiB
		commit := func(token, group string, offset int64) error {
			w.Token = secrets[token]
			m := w.member(group)
			return m.send(m.commitRequest("t", metadata, offset, offset))
		}
		for _, name := range names[:5] {
			require.NoError(w, commit("a", name, 1))
		}
		other := w.coordinator(names[0])
		w.move(1-other, shardLog(names[0]))
		w.Await("the move", func() bool { return w.coordinator(names[0]) != other })
		require.Equal(w, kerr.InvalidCommitOffsetSize, commit("a", names[5], 1))
		require.NoError(w, commit("a", names[0], 2), "what does not grow goes on")
		require.Equal(w, kerr.GroupMaxSizeReached, w.consumer(names[5], "c").beat())
		_, err := w.admin(other).ResetGroup(ctx, &logv1.ResetGroupRequest{
			Name: names[5], Token: "b", Topics: []*logv1.TopicPartitions{{Topic: "t"}}, To: &logv1.ResetGroupRequest_Latest{Latest: true},
		})
		require.ErrorContains(w, err, `token "a"`)

		g, ratios := w.show(root, names[0]), map[string]float64{}
		require.Equal(w, []string{"a", ""}, []string{g.Token, w.show(w.admin(other), names[0]).Token})
		families, err := registries[w.Node(1-other).Name].Gather()
		require.NoError(w, err)
		for _, f := range families {
			if m := f.GetMetric()[0]; strings.HasPrefix(f.GetName(), "wpd_group") && strings.HasSuffix(f.GetName(), "_used_ratio") {
				ratios[m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
			}
		}
		require.InDeltaMapValues(w, map[string]float64{g.TokenMetricsLabel: 1, "00": 0.01}, ratios, 0.005)

		m, refusal := w.member(names[0]), error(kerr.MemberIDRequired)
		for n := 0; n < 200 && refusal == kerr.MemberIDRequired; n++ {
			refusal = m.tryJoin(m.joinRequest())
		}
		require.Equal(w, kerr.GroupMaxSizeReached, refusal, "members count before they are stored")

		theirs := inShard("b.", 1)[0]
		require.NoError(w, commit("b", theirs, 1))
		c := w.consumer(theirs, "c")
		c.topics = []string{"secret"}
		require.Equal(w, kerr.TopicAuthorizationFailed, c.beat())
		c.topics, c.pattern = nil, new(".*")
		w.converge(c)
		require.Len(w, c.owned, 1, "a pattern matches only the caller's topics")
		c.group = names[0]
		require.Equal(w, []error{kerr.GroupAuthorizationFailed, kerr.GroupAuthorizationFailed}, []error{c.beat(), kerr.ErrorForCode(c.describeIncremental().ErrorCode)})

		w.Token = secrets["a2"]
		w.settle(w.member(names[1]))
		require.Equal(w, "a2", w.show(root, names[1]).Token, "a token that replaces another takes its groups over")
		require.NoError(w, errors.Join(w.member(names[2]).delete(), commit("a", names[6], 1)))
	}, testcluster.WithSecurity())
}

// A consumer would not commit beyond an offset whose epoch is above its records'.
func TestLeaderEpochZeroMeansNone(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		m := w.member("")
		req := m.commitRequest("t", "", 3)
		req.Version, req.Topics[0].Partitions[0].LeaderEpoch = 8, 0
		require.NoError(w, m.send(req))
		got := m.fetch(7)
		require.Equal(w, []int64{3, -1}, []int64{got.Offset, int64(got.LeaderEpoch)})
	})
}

func TestCopiedLeaderEpochsEndWithTheFirstMember(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		for group, join := range map[string]func(){
			"classic":     func() { w.settle(w.member("classic")) },
			"incremental": func() { require.NoError(w, w.consumer("incremental", "c").beat()) },
		} {
			tool := w.member(group)
			require.EqualValues(w, 7, tool.commitAndFetch(8).LeaderEpoch)
			join()
			require.EqualValues(w, -1, tool.fetch(7).LeaderEpoch, group)
			w.pass(time.Second)
			got := tool.at(0).fetch(7)
			require.Equal(w, []int64{8, -1}, []int64{got.Offset, int64(got.LeaderEpoch)}, group)
		}
	})
}

// Without an offset there is no lag, which must not read as "up to date".
func TestUncommittedPartitionsAreCounted(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.converge(w.consumer("g", "c"))
		require.Zero(w, w.show(w.admin(0), "g").Topics[0].Uncommitted, "all partitions are empty")
		w.produce(3)
		require.EqualValues(w, 1, w.show(w.admin(0), "g").Topics[0].Uncommitted)
	})
}
