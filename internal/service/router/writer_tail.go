package router

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

// WriterTail returns a log's tail as its writer knows it. Unlike Tail, it does not make this node
// follow another node's chain, so it suits a caller that asks regularly and reads no entries.
func (s *Router) WriterTail(ctx context.Context, log fragment.LogID) (fragment.LSN, error) {
	var addr string
	s.meta.View(func(m *fsm.State) {
		if c, ok := m.Owner(log); ok && c.Node != s.meta.Identity() && !s.single() {
			addr = addressIn(m, c.Node)
		}
	})
	if addr == "" {
		tail, _, err := s.Tail(ctx, log, logcall.KnownTail())
		return tail, err
	}
	tail, done, err := s.askTail(ctx, addr, log, api.Level{})
	if !done {
		return 0, fmt.Errorf("%w: the writer of log %d does not answer at %s", api.ErrUnavailable, log, addr)
	}
	return tail, err
}
