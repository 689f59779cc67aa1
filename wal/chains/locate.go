package chains

import (
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// Location is where a log is written, according to the metadata.
type Location struct {
	Log   *fsm.Log
	Last  fsm.Extent // zero: there is none
	Chain *fsm.Chain // that the log is attached to, open or being sealed; nil: none
	Node  *fsm.Node  // that writes it; nil if Chain is nil
	Mine  *Chain     // Chain, if it is open, ours and takes batches
}

// Locate says where a log is written. Errors: ErrDeleted.
func (s *Set) Locate(id fragment.LogID) (Location, error) {
	var st Location
	s.meta.View(func(m *fsm.State) {
		var ok bool
		if st.Log, ok = m.Log(id); !ok {
			return
		}
		st.Last, _ = st.Log.Last()
		if _, st.Chain, ok = m.Attached(st.Log); ok {
			st.Node, _ = m.Node(st.Chain.Node)
		}
	})
	if st.Log == nil {
		return st, fmt.Errorf("log %d: %w", id, api.ErrDeleted)
	}
	if st.Chain != nil && st.Chain.State == fsm.ChainOpen {
		c := s.Get(st.Chain.Epoch)
		if c != nil && c.Alive() {
			st.Mine = c
		}
	}
	return st, nil
}

// Elsewhere returns an *api.ElsewhereError if another node writes the log, and otherwise nil.
func (s *Set) Elsewhere(st Location) error {
	if st.Chain == nil || st.Chain.State != fsm.ChainOpen || st.Chain.Node == s.meta.Self.Node {
		return nil
	}
	e := &api.ElsewhereError{Node: st.Chain.Node}
	if st.Node != nil {
		e.Addr = st.Node.GRPC
	}
	return e
}
