package scrub

import (
	"fmt"
	"hash/fnv"
	"io"
	"slices"

	"github.com/wpd-io/wpd/fsm"
)

// plan returns the visits of a pass in order, and an estimate of their objects. The pass starts in the middle of one
// chain, and ends with the first part of that chain. Objects written from now on are left to the next pass, so that a
// pass never chases a faster writer.
func (x *Scrubber) plan() (turn []*visit, objects uint64) {
	var chains []*fsm.Chain
	x.cfg.Meta.View(func(m *fsm.State) {
		nodes := scrubbers(m, x.cfg.Node)
		for c := range m.Chains() {
			if !c.Retired && scrubbedBy(c, nodes) == x.cfg.Node {
				chains = append(chains, c)
			}
		}
	})
	var begins []uint64 // the number of objects before each chain
	for _, c := range chains {
		begins = append(begins, objects)
		v := &visit{x: x, epoch: c.Epoch, to: x.objectCount(c)}
		objects += v.to
		turn = append(turn, v)
	}
	if objects == 0 {
		return nil, 0
	}
	at := hash(x.cfg.Node, x.cfg.Boot) % objects
	i, exact := slices.BinarySearch(begins, at)
	if !exact {
		i--
	}
	first := turn[i]
	first.at = beginning(chains[i], at-begins[i])
	last := &visit{x: x, epoch: first.epoch, to: first.at, listed: true}
	return slices.Concat(turn[i:], turn[:i], []*visit{last}), objects
}

// beginning is the first object of the segment that holds object n.
func beginning(c *fsm.Chain, n uint64) (from uint64) {
	for _, x := range c.Cuts {
		if n < x.To {
			break
		}
		from = x.To
	}
	return from
}

// scrubbers returns the identities of the nodes that scrub: this one, and every node with an open chain.
func scrubbers(m *fsm.State, me string) []string {
	nodes := []string{me}
	for c := range m.Unsealed() {
		if c.State == fsm.ChainOpen {
			nodes = append(nodes, c.Node)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// scrubbedBy returns the identity of the node that scrubs a chain. Sealed chains are assigned by rendezvous hashing, so
// only the share of a node that joins or leaves is reassigned.
func scrubbedBy(c *fsm.Chain, nodes []string) (node string) {
	if c.State != fsm.ChainSealed {
		return c.Node
	}
	var most uint64
	for _, n := range nodes {
		if h := hash(n, uint64(c.Epoch)); node == "" || h > most {
			node, most = n, h
		}
	}
	return node
}

func hash(node string, n uint64) uint64 {
	h := fnv.New64a()
	_, _ = io.WriteString(h, node) // never fails
	_, _ = fmt.Fprintf(h, "/%d", n)
	// Mix the bits, because FNV gives similar hashes to inputs that differ only at the end.
	x := h.Sum64()
	x = (x ^ x>>33) * 0xff51afd7ed558ccd
	x = (x ^ x>>33) * 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
