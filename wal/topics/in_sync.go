package topics

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// InSync takes a partition's Replicas, and gives the last places to the nodes that its journals lack.
// Kafka's monitors then report it as under-replicated. The number of replicas stays, because tools read it
// as the replication factor, and the leader stays in sync. The results may share memory with usual.
func (l Layout) InSync(log fragment.LogID, usual []int32) (replicas, inSync, offline []int32) {
	lacking := l.Lacking[log]
	if len(lacking) == 0 || len(usual) < 2 {
		return usual, usual, nil
	}
	kept := max(len(usual)-len(lacking), 1)
	replicas = slices.Clone(usual)
	for i, id := range lacking[:len(usual)-kept] {
		if id != NoBroker {
			replicas[kept+i] = id
			offline = append(offline, id)
		}
	}
	return replicas, usual[:kept], offline
}
