package catalog

import (
	"cmp"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/topics"
)

// journalCopies is the number of journals that a chain has in a cluster.
const journalCopies = 3

// lackingJournals returns Layout.Lacking. live has the identities of the nodes that run.
func lackingJournals(s *fsm.State, logs []fragment.LogID, live map[string]bool) map[fragment.LogID][]int32 {
	var dead []*fsm.Node
	running := 0
	for n := range s.Nodes() {
		switch {
		case n.Removed:
		case live[n.Identity]:
			running++
		default:
			dead = append(dead, n)
		}
	}
	if len(dead) == 0 {
		return nil
	}
	// A log that is on no journal chain lacks the nodes that a new chain would need.
	var needed []int32
	for _, n := range dead[:min(len(dead), max(journalCopies-running, 0))] {
		needed = append(needed, brokerOf(n))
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

func brokerOf(n *fsm.Node) int32 { return cmp.Or(int32(n.Broker), topics.NoBroker) }
