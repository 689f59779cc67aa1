package groups

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// assignorMember is what an assignor knows of one consumer.
type assignorMember struct {
	Topics []string         // that it subscribes to, each once
	Has    []fragment.LogID // its part of the last result
}

// An assignor shares partitions among the members of an incremental group. It gives each partition of a topic to one
// subscriber, and returns each member's partitions, sorted. topics has the partitions by number. Given its own result,
// an assignor changes nothing, so a new coordinator causes no rebalance.
type assignor func(members []assignorMember, topics map[string][]fragment.LogID) [][]fragment.LogID

// DefaultAssignor is for groups whose members name no assignor.
const DefaultAssignor = "uniform"

// assignors has the values of a client's group.remote.assignor.
var assignors = map[string]assignor{DefaultAssignor: assignUniform, "range": assignRanges}

func subscribers(members []assignorMember) map[string][]int {
	all := map[string][]int{}
	for i, m := range members {
		for _, topic := range m.Topics {
			all[topic] = append(all[topic], i)
		}
	}
	return all
}

func sortedAssignment(result [][]fragment.LogID) [][]fragment.LogID {
	for _, partitions := range result {
		slices.Sort(partitions)
	}
	return result
}

// assignRanges cuts each topic into consecutive ranges, in the order of the members. So a member gets
// the same numbers of all topics that have the same size and subscribers.
func assignRanges(members []assignorMember, topics map[string][]fragment.LogID) [][]fragment.LogID {
	result := make([][]fragment.LogID, len(members))
	for topic, all := range subscribers(members) {
		rest := topics[topic]
		for i, m := range all {
			left := len(all) - i
			n := (len(rest) + left - 1) / left
			result[m], rest = append(result[m], rest[:n]...), rest[n:]
		}
	}
	return sortedAssignment(result)
}

// partitionPool has the partitions of all topics with the same subscribers. Most groups have one pool.
type partitionPool struct {
	members []int
	held    [][]pooledPartition // by index in members
	free    []pooledPartition
}

type pooledPartition struct {
	log    fragment.LogID
	number int
}

// partitionPools leaves each partition with the member that has it, if that still subscribes.
func partitionPools(members []assignorMember, topics map[string][]fragment.LogID) (all []*partitionPool) {
	owners := map[fragment.LogID]int{}
	for i, m := range members {
		for _, log := range m.Has {
			owners[log] = i
		}
	}
	byTopic, byMembers := subscribers(members), map[string]*partitionPool{}
	for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
		var key []byte
		for _, m := range byTopic[topic] {
			key = binary.AppendUvarint(key, uint64(m))
		}
		p := byMembers[string(key)]
		if p == nil {
			p = &partitionPool{members: byTopic[topic], held: make([][]pooledPartition, len(byTopic[topic]))}
			byMembers[string(key)], all = p, append(all, p)
		}
		for n, log := range topics[topic] {
			owner, owned := owners[log]
			if i, subscribes := slices.BinarySearch(p.members, owner); owned && subscribes {
				p.held[i] = append(p.held[i], pooledPartition{log, n})
			} else {
				p.free = append(p.free, pooledPartition{log, n})
			}
		}
	}
	return all
}

// give adds a partition to the subscriber with the fewest, if that has fewer than below.
func (p *partitionPool) give(x pooledPartition, load []int, below int) bool {
	least := 0
	for i, m := range p.members {
		if load[m] < load[p.members[least]] {
			least = i
		}
	}
	if load[p.members[least]] >= below {
		return false
	}
	p.held[least] = append(p.held[least], x)
	load[p.members[least]]++
	return true
}

// move takes one partition from the member with the most, if that improves the balance.
func (p *partitionPool) move(load []int) bool {
	most := -1
	for i, m := range p.members {
		if len(p.held[i]) > 0 && (most < 0 || load[m] > load[p.members[most]]) {
			most = i
		}
	}
	if most < 0 {
		return false
	}
	last := len(p.held[most]) - 1
	if !p.give(p.held[most][last], load, load[p.members[most]]-1) {
		return false
	}
	p.held[most] = p.held[most][:last]
	load[p.members[most]]--
	return true
}

// assignUniform moves a partition only while another subscriber has at least two fewer than its owner.
// With equal subscriptions, no balanced assignment needs fewer moves.
func assignUniform(members []assignorMember, topics map[string][]fragment.LogID) [][]fragment.LogID {
	all, load := partitionPools(members, topics), make([]int, len(members))
	for _, p := range all {
		for i, m := range p.members {
			load[m] += len(p.held[i])
			// A member then gives up some partitions of each topic, and not whole topics.
			slices.SortStableFunc(p.held[i], func(a, b pooledPartition) int { return cmp.Compare(a.number, b.number) })
		}
	}
	// Partitions that few members can take go first, and the others fill the gaps.
	slices.SortStableFunc(all, func(a, b *partitionPool) int { return cmp.Compare(len(a.members), len(b.members)) })
	for _, p := range all {
		for _, x := range p.free {
			p.give(x, load, math.MaxInt)
		}
	}
	for moved := true; moved; { // each move lowers the sum of the loads' squares, so this ends
		moved = false
		for _, p := range all {
			moved = p.move(load) || moved
		}
	}
	result := make([][]fragment.LogID, len(members))
	for _, p := range all {
		for i, m := range p.members {
			for _, x := range p.held[i] {
				result[m] = append(result[m], x.log)
			}
		}
	}
	return sortedAssignment(result)
}
