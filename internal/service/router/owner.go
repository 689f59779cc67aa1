package router

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// addressIn returns a node's gRPC address; empty if it is unknown or removed.
func addressIn(m *fsm.State, identity string) string {
	if x, ok := m.Node(identity); ok && !x.Removed {
		return x.GRPC
	}
	return ""
}

// AddressOf is addressIn for this node's metadata.
func (s *Router) AddressOf(identity string) (addr string) {
	s.meta.View(func(m *fsm.State) { addr = addressIn(m, identity) })
	return addr
}

// OwnerOf returns the node that writes a log, and its address; empty: none is known.
func (s *Router) OwnerOf(log fragment.LogID) (identity, addr string) {
	s.meta.View(func(m *fsm.State) {
		if c, ok := m.Owner(log); ok {
			identity, addr = c.Node, addressIn(m, c.Node)
		}
	})
	return identity, addr
}

// wroteLast says whether this node was the last one to write a log.
func (s *Router) wroteLast(log fragment.LogID) (was bool) {
	s.meta.View(func(m *fsm.State) {
		if l, ok := m.Log(log); ok {
			x, _ := l.Last()
			c, ok := m.Chain(x.Epoch)
			was = ok && c.Node == s.meta.Identity()
		}
	})
	return was
}

// WriterAddr returns the address that OwnerOf does.
func (s *Router) WriterAddr(log fragment.LogID) string {
	_, addr := s.OwnerOf(log)
	return addr
}
