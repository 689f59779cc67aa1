package cluster

import (
	"sync/atomic"

	"github.com/wpd-io/wpd/fsm"
)

// roster is a lock-free copy of the nodes in the metadata, and lags it slightly. Raft's
// transport and the peerVerifier use it instead of the state, because leadership must be
// transferable while the state machine is stalled.
type roster struct {
	nodes atomic.Pointer[map[string]*fsm.Node] // by identity; the map and the nodes are immutable
}

// node returns nil for a node that is not known.
func (r *roster) node(identity string) *fsm.Node {
	if nodes := r.nodes.Load(); nodes != nil {
		return (*nodes)[identity]
	}
	return nil
}

// all returns all nodes. They must not be changed.
func (r *roster) all() map[string]*fsm.Node {
	if nodes := r.nodes.Load(); nodes != nil {
		return *nodes
	}
	return nil
}

// noneBehind reports whether every node knows fsm.LevelServed. Older nodes lack the probes, and
// may take a held lease as proof that their reads are current, so no lease may end early beside them.
func (r *roster) noneBehind() bool {
	for _, n := range r.all() {
		if !n.Removed && n.Feature < fsm.LevelServed {
			return false
		}
	}
	return true
}

// refresh copies the nodes from s. It is not safe for concurrent use.
func (r *roster) refresh(s *fsm.State) {
	before := r.all()
	next := make(map[string]*fsm.Node)
	same := true
	for n := range s.Nodes() {
		next[n.Identity] = n
		same = same && before[n.Identity] == n
	}
	if !same || len(next) != len(before) {
		r.nodes.Store(&next)
	}
}
