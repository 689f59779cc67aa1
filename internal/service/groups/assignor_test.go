package groups

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestAssignors(t *testing.T) {
	for seed := range uint64(200) {
		rnd, name, alike := rand.New(rand.NewPCG(seed, 0)), []string{"uniform", "range"}[seed%2], seed%4 < 2
		topics := map[string][]fragment.LogID{}
		for topic := range 4 {
			for n := range rnd.IntN(12) {
				topics[fmt.Sprint(topic)] = append(topics[fmt.Sprint(topic)], fragment.LogID(100*topic+n))
			}
		}
		var members []assignorMember
		for range 10 {
			joined := -1
			if at := rnd.IntN(len(members) + 1); at < len(members) && rnd.IntN(3) == 0 {
				members = slices.Delete(members, at, at+1)
			} else {
				some := filter([]string{"0", "1", "2", "3"}, func(string) bool { return alike || rnd.IntN(2) == 0 })
				members, joined = slices.Insert(members, at, assignorMember{Topics: some}), at
			}
			result := assignors[name](members, topics)
			var wanted []fragment.LogID
			for i, m := range members {
				for _, topic := range m.Topics {
					wanted = append(wanted, topics[topic]...)
				}
				for _, log := range result[i] {
					topic := fmt.Sprint(int(log) / 100)
					require.True(t, slices.Contains(m.Topics, topic), seed)
					for j, other := range members {
						if name == "uniform" && slices.Contains(other.Topics, topic) && len(result[j])+1 < len(result[i]) {
							t.Fatalf("seed %d: %v is not balanced", seed, result)
						}
					}
				}
				if name == "uniform" && alike && joined < 0 {
					require.Subset(t, result[i], m.Has, "seed %d: only the leaver's partitions move", seed)
				} else if name == "uniform" && alike && i != joined {
					require.Subset(t, m.Has, result[i], "seed %d: partitions move only to the new member", seed)
				}
				members[i].Has = result[i]
			}
			require.Equal(t, setOf(wanted), slices.Sorted(slices.Values(slices.Concat(result...))), "seed %d: each partition once", seed)
			require.Equal(t, result, assignors[name](members, topics), seed)
		}
	}
	both := assignorMember{Topics: []string{"a", "b"}}
	require.Equal(t, [][]fragment.LogID{{1, 2, 11, 12}, {3, 13}},
		assignors["range"]([]assignorMember{both, both}, map[string][]fragment.LogID{"a": {1, 2, 3}, "b": {11, 12, 13}}))
}
