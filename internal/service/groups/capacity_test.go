package groups

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/api"
)

type fixedMeta struct {
	shardlog.Meta
	state *fsm.State
}

func (m fixedMeta) View(f func(*fsm.State)) { f(m.state) }

// serviceWith returns a service in a cluster with so many topics of 1,000 partitions.
func serviceWith(t *testing.T, topics int) *Service {
	state := fsm.New()
	apply := func(c *fsmpb.Command) {
		r, err := state.Apply(state.AppliedIndex()+1, c)
		require.NoError(t, errors.Join(err, r.Err))
	}
	apply(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	for i := range topics {
		apply(fsm.NewCreateTopic(fmt.Sprint("t", i), fsm.LogConfig{EntryBytesMax: 1, Topic: fragment.Topic{Partitions: 1000}}, 1, ""))
	}
	return New(t.Context(), Config{Meta: fixedMeta{state: state}})
}

func TestCapacityFollowsTheLogs(t *testing.T) {
	for topics, steps := range map[int]int{0: 1, 8: 1, 9: 2, 70: 8} {
		want := capacity{group: steps * 2 << 20, shard: usage{offsets: steps * 4 << 20, members: steps * 3 << 20}}
		require.Equal(t, want, serviceWith(t, topics).capacity(), "%d topics", topics)
	}
}

func TestGroupsOfFiftyThousandPartitions(t *testing.T) {
	offsets := make([]Offset, 50_000)
	for i := range offsets {
		offsets[i] = Offset{Log: fragment.LogID(i + 1), Next: 1}
	}
	var limit *api.LimitError
	s, shard := serviceWith(t, 50), newTable()
	for i := range 4 {
		require.NoError(t, s.commit(shard, fmt.Sprint("g", i), "token", offsets))
	}
	require.ErrorAs(t, s.commit(shard, "g4", "token", offsets), &limit)
	require.Contains(t, limit.What, "kafka_group_token_percent")
	require.NoError(t, s.commit(shard, "g4", "other", offsets))
}
