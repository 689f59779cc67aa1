package testcluster

import (
	"sync/atomic"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/node"
)

// checkDeletes returns the store as the nodes use it: the test fails if one of them deletes an
// object that is still needed.
func (c *Cluster) checkDeletes() blobstore.Raw {
	var needed atomic.Int64
	return newDeleteCheck(keepOpen{c.Store}, deleteCheckConfig{
		States: c.states,
		Needed: func(err error) {
			if needed.Add(1) <= violationsMax {
				c.note("%v", err)
				c.t.Errorf("testcluster: %v", err)
			}
		},
		Unchecked: func(err error) { c.note("%v", err) },
	})
}

// states calls f with the metadata that each running node has applied.
func (c *Cluster) states(f func(*fsm.State)) {
	c.mu.Lock()
	nodes := c.nodes
	c.mu.Unlock()
	for _, n := range nodes {
		if up := n.Node(); up != nil {
			node.MemberOf(up).View(f)
		}
	}
}
