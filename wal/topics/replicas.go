package topics

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/wal/api"
)

// The bucket keeps the copies of a partition, and every node can read it. So a replica is only a
// node that Kafka's metadata name. Tools count the replicas to learn the replication factor, and
// Java's consumer reads from no other node.

// ReplicationFactor is the key of Config.Settings that has the factor, if a client gave one.
const ReplicationFactor = "wpd.replication.factor"

// ReplicasMax bounds a replication factor, and with it the size of the metadata of a partition.
const ReplicasMax = 64

// Factor returns a topic's replication factor. A topic that was given none has a replica in each
// zone, one for each of its journals, and enough that no tool reports it to be at its min.insync.replicas.
func (l Layout) Factor(c Config) int {
	if n := number(c.Settings[ReplicationFactor]); n > 0 {
		return int(n)
	}
	zones := make(map[string]bool)
	// Tools read the factor back, so it depends neither on the listener nor on which brokers run.
	for _, b := range slices.Concat(l.Brokers, l.Unreachable, l.Down) {
		zones[b.Zone] = true
	}
	n := max(len(zones), 1)
	if c.Durability == api.DurabilityJournal {
		n = max(n, l.Journals)
	}
	if least := number(c.Settings[MinInSync]); least > 1 {
		n = max(n, int(min(least, ReplicasMax))+1)
	}
	return min(n, ReplicasMax)
}

// Replicas returns the ids of factor brokers: the leader, then one of each other zone, then the rest.
// If there are too few, the ids repeat, because a tool that reads another factor than it has set
// may replace the topic. The leader may be NoBroker.
func (l Layout) Replicas(leader int32, factor int) []int32 {
	if len(l.Brokers) == 0 {
		return nil
	}
	zones := make(map[string][]int32)
	var order []string // of the zones
	for _, b := range l.Brokers {
		if zones[b.Zone] == nil {
			order = append(order, b.Zone)
		}
		zones[b.Zone] = append(zones[b.Zone], b.ID)
	}
	rank := 0 // of the leader in its zone
	if i, ok := slices.BinarySearchFunc(l.Brokers, leader, func(b Broker, id int32) int { return cmp.Compare(b.ID, id) }); ok {
		zone := l.Brokers[i].Zone
		first := slices.Index(order, zone)
		order = slices.Concat(order[first:], order[:first])
		rank = slices.Index(zones[zone], leader)
	}
	// The n-th broker of one zone is paired with the n-th of the others, which spreads their readers.
	var ids []int32
	for round := 0; len(ids) < min(factor, len(l.Brokers)); round++ {
		for _, zone := range order {
			if in := zones[zone]; round < len(in) {
				ids = append(ids, in[(rank+round)%len(in)])
			}
		}
	}
	for len(ids) < factor {
		ids = append(ids, ids...)
	}
	return ids[:factor]
}
