package chains

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/metadata"
)

// View is the readable part of a chain, with the metadata that it was made from.
type View struct {
	segment.View
	Meta metadata.NotedChain
}

// View returns the readable part of a chain. A sealed chain is read through its indexes. An unsealed one also has the
// state of its Writer, if this process writes it. Errors: metadata.ErrStale if the chain is retired, because then no
// log has an extent on it any more.
func (s *Set) View(e fragment.Epoch) (View, error) {
	c := s.meta.Note(e)
	switch {
	case c.Chain == nil:
		return View{}, fmt.Errorf("chain %d is not in the metadata", uint64(e))
	case c.Retired:
		return View{}, fmt.Errorf("%w: chain %d is retired", metadata.ErrStale, uint64(e))
	}
	v := View{Meta: c}
	v.Fresh = func(ctx context.Context) error { return s.meta.CheckFresh(ctx, c) }
	v.Cuts = slices.Clip(c.Cuts) // a caller's append must not write into the metadata
	mine := s.Get(e)
	if mine != nil && c.State != fsm.ChainSealed {
		v.Chain, v.Open = mine.Writer.Chain(), mine.Writer
		return v, nil
	}
	v.Chain = chainmeta.Chain(s.meta.Self.Cluster, c.Chain)
	if v.Sealed = chainmeta.Sealed(c.Chain); v.Sealed != nil {
		v.Attached = func() []segment.Stay { return s.meta.AttachedTo(e) }
	}
	return v, nil
}
