package reading

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// LostObject returns an error if a followed chain lacks an object that no index describes yet. Until one does, only the
// writer knows all that it held, such as the end of a transaction. It makes no request.
func (s *Service) LostObject() error {
	s.follows.mu.Lock()
	defer s.follows.mu.Unlock()
	for _, f := range s.follows.chains {
		for _, lost := range f.chain.Losses() {
			if !s.indexed(lost) {
				return fmt.Errorf("%w: the store has lost or damaged %s; wait for the writer's next index, or run wpd verify, which says where a copy is", api.ErrUnavailable, lost.Object)
			}
		}
	}
	return nil
}

// indexed reports whether the metadata have an index for the range of a lost object.
func (s *Service) indexed(lost segment.LostError) bool {
	c, ok := s.meta.Chain(lost.Epoch)
	if !ok || c.State == fsm.ChainSealed {
		return true
	}
	return len(c.Cuts) > 0 && lost.N < c.Cuts[len(c.Cuts)-1].To
}

// walkOnce is the walk that suits this node. A read-only instance has no feed that would tell it of a lost object.
func (f *follow) walkOnce(ctx context.Context, fresh func(context.Context) error) error {
	if !f.s.meta.ReadOnly {
		return f.chain.Walk(ctx, f.s.meta.Store, segment.WalkOptions{Fresh: fresh})
	}
	known := f.chain.Losses()
	err := f.chain.Walk(ctx, f.s.meta.Store, segment.WalkOptions{Fresh: fresh, PastLosses: true})
	for _, lost := range f.chain.Losses() {
		if !slices.Contains(known, lost) {
			f.s.meta.Logger.Error("chain object is lost", "object", lost.Object)
		}
	}
	return err
}
