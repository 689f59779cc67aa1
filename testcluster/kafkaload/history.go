package kafkaload

import (
	"fmt"
	"sync"
)

// groupHistory is what a group's members were told, and checks each new answer against that.
type groupHistory struct {
	// In an incremental group, a commit has the generation in which its member got the partition.
	// It is stale only if another member has got that partition since.
	incremental bool

	mu        sync.Mutex
	owners    map[int32][]string // by generation and partition, the member's id
	newest    int32              // of the generations that a member has synced
	commits   [][]*commit        // by partition, in the order of their start; the first stands for none
	processed []int64            // by partition; all records before that offset were
}

// commit is one attempt. Its number is sent as its metadata, so a fetched offset names its commit.
type commit struct {
	number     int
	generation int32
	offset     int64
	stale      bool // a later generation had begun when it was sent
	answered   bool
	refused    bool
}

func newGroupHistory(partitions int) *groupHistory {
	h := &groupHistory{owners: make(map[int32][]string), processed: make([]int64, partitions)}
	for range partitions {
		h.commits = append(h.commits, []*commit{{answered: true}})
	}
	return h
}

func (h *groupHistory) generations() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.owners)
}

// own notes a member's assignment.
func (h *groupHistory) own(generation int32, member string, partitions []byte) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.newest = max(h.newest, generation); h.owners[generation] == nil {
		h.owners[generation] = make([]string, len(h.commits))
	}
	for _, p := range partitions {
		if other := h.owners[generation][p]; other != "" && other != member {
			return fmt.Errorf("both %s and %s own partition %d in generation %d", other, member, p, generation)
		}
		h.owners[generation][p] = member
	}
	return nil
}

// process notes that the records [from, to) were processed.
func (h *groupHistory) process(partition int32, from, to int64) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if done := h.processed[partition]; from > done {
		return fmt.Errorf("no member has processed the offsets [%d, %d) of partition %d", done, from, partition)
	}
	h.processed[partition] = max(h.processed[partition], to)
	return nil
}

func (h *groupHistory) begin(partition, generation int32, offset int64) *commit {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &commit{number: len(h.commits[partition]), generation: generation, offset: offset, stale: generation < h.newest}
	if h.incremental {
		c.stale = false
		for later, owners := range h.owners {
			c.stale = c.stale || later > generation && owners[partition] != "" && owners[partition] != h.owners[generation][partition]
		}
	}
	h.commits[partition] = append(h.commits[partition], c)
	return c
}

func (h *groupHistory) refuse(c *commit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c.refused = true
}

func (h *groupHistory) accept(c *commit) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c.answered = true; c.stale {
		return fmt.Errorf("a member of generation %d has committed after a later one had begun", c.generation)
	}
	return nil
}

// answered returns a partition's newest commit that was answered with success.
func (h *groupHistory) answered(partition int32) (newest commit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range h.commits[partition] {
		if c.answered && c.generation >= newest.generation {
			newest = *c
		}
	}
	return newest
}

// fetched checks the commit that a coordinator has returned. before is what answered returned
// before the request. An older commit of the same generation is allowed only if it got no answer,
// because then it may have arrived late.
func (h *groupHistory) fetched(partition int32, before commit, number int, offset int64) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := h.commits[partition]
	if number < 0 || number >= len(all) || all[number].offset != offset {
		return fmt.Errorf("partition %d has offset %d from commit %d, which no member made", partition, offset, number)
	}
	switch c := all[number]; {
	case c.refused, c.stale:
		return fmt.Errorf("partition %d has a commit that was refused or stale: %+v", partition, *c)
	case c.generation < before.generation, c.number < before.number && c.answered:
		return fmt.Errorf("partition %d has the commit %+v, so the answered commit %+v is lost", partition, *c, before)
	}
	return nil
}
