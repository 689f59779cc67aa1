package catalog

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/topics"
)

// lackingJournals returns Layout.Lacking. live has the identities of the nodes that run, and a chain needs copies of them.
func lackingJournals(s *fsm.State, logs []fragment.LogID, live map[string]bool, copies int) map[fragment.LogID][]int32 {
	var dead []int32
	running := 0
	for n := range s.Nodes() {
		switch {
		case n.Removed:
		case live[n.Identity]:
			running++
		default:
			dead = append(dead, brokerOf(n))
		}
	}
	if len(dead) == 0 && running >= copies {
		return nil
	}
	// A log that is on no journal chain lacks the nodes that a new chain would need.
	var needed []int32
	if missing := copies - running; missing > 0 {
		needed = slices.Concat(dead, removedBrokers(s), slices.Repeat([]int32{topics.NoBroker}, missing))[:missing]
	}
	lacking := make(map[fragment.LogID][]int32)
	for _, id := range logs {
		if l, ok := s.Log(id); !ok || !l.Journaled() {
			continue
		}
		chain, attached := s.Owner(id)
		if !attached || chain.Kind != fsm.KindJournal {
			lacking[id] = needed
			continue
		}
		for _, identity := range chain.Journals {
			if n, ok := s.Node(identity); ok && !live[identity] {
				lacking[id] = append(lacking[id], brokerOf(n))
			}
		}
	}
	return lacking
}

// removedBrokers returns the ids that only removed nodes have. A new node of the same name takes the id over.
func removedBrokers(s *fsm.State) (ids []int32) {
	taken := make(map[uint32]bool)
	for n := range s.Nodes() {
		if !n.Removed {
			taken[n.Broker] = true
		}
	}
	for n := range s.Nodes() {
		if n.Broker != 0 && !taken[n.Broker] {
			taken[n.Broker] = true
			ids = append(ids, int32(n.Broker))
		}
	}
	return ids
}

func brokerOf(n *fsm.Node) int32 { return cmp.Or(int32(n.Broker), topics.NoBroker) }
