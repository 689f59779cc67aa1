package catalog_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/topics"
)

// Many names begin with others, so the order of the topics differs from that of their logs.
func TestWalkGivesEachTopicOnceAndInOrder(t *testing.T) {
	_, n := newWorld(t, fsm.FeatureLevel)
	rnd := rand.New(rand.NewPCG(1, 2))
	var names []string
	for len(names) < 1500 {
		name := "a"
		for range rnd.IntN(12) {
			name += string("ab"[rnd.IntN(2)])
		}
		config := fsm.LogConfig{EntryBytesMax: 1000}
		command := fsm.NewCreateLog(name, config, 1)
		if rnd.IntN(2) == 0 {
			config.Topic.Partitions = 2
			command = fsm.NewCreateTopic(name, config, 1, "")
		}
		r, err := n.state.Apply(n.state.AppliedIndex()+1, command)
		require.NoError(t, err)
		n.w.committed = append(n.w.committed, command)
		if r.Err == nil { // otherwise the name is taken
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, prefix := range []string{"", "ab", "aab", "c"} {
		for i := 0; i < len(names); i += 37 {
			after := names[i][:min(i, len(names[i]))]
			var want, got []string
			for _, name := range names {
				if name > after && strings.HasPrefix(name, prefix) {
					want = append(want, name)
				}
			}
			require.NoError(t, n.Walk(t.Context(), topics.Listing{Prefix: prefix, After: after}, func(topic *topics.Topic) bool {
				got = append(got, topic.Log)
				return true
			}))
			require.Equal(t, want, got, "prefix %q, after %q", prefix, after)
		}
	}
}
