package collected

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/reindex"
	"github.com/wpd-io/wpd/segment"
)

// retired returns the record of a chain that has lost its fragments, packs and indexes, but not its seal, which is
// how collection leaves a retired one. It returns nil for any other chain, and if the base has it as retired.
func (r Request) retired(ctx context.Context, e fragment.Epoch) (*fsm.Chain, error) {
	old, known := r.Base.Chain(e)
	if known && old.Retired {
		return nil, nil
	}
	for _, prefix := range []string{fragment.IndexPrefix(e), fragment.PackPrefix(e)} {
		for _, err := range r.Store.List(ctx, prefix, "") {
			return nil, err
		}
	}
	listed, err := segment.ListChain(ctx, r.Store, e, 0)
	if err != nil || len(listed.Runs) == 0 {
		return nil, err
	}
	c := &fsm.Chain{Epoch: e, Node: reindex.UnknownNode, Boot: 1, Incarnation: 1, Window: fsm.WindowMax, Kind: fsm.KindObjects}
	for _, run := range listed.Runs {
		for x, err := range segment.ScanRange(ctx, r.Store, r.chain(e), run.From, run.To, segment.ScanOptions{}) {
			switch {
			case err != nil:
				return nil, err
			case x.Kind == fragment.KindSeal:
				c.Seal.At = x.N
			case x.N > 0 && x.Kind != fragment.KindGap:
				return nil, nil
			case x.Directory != nil && x.Directory.Opening != nil:
				o := x.Directory.Opening
				c.Node = o.Node
				c.Boot = o.Boot
				c.Window = max(o.Window, 1)
				c.Incarnation = max(x.Head.Incarnation, 1)
			}
		}
	}
	if c.Seal.At <= 1 || covers(listed.Runs, 1, c.Seal.At) { // it never had a fragment, so it is sealed as any other
		return nil, nil
	}
	if known {
		c.Node = old.Node
		c.Boot = old.Boot
		c.Incarnation = old.Incarnation
	}
	c.State = fsm.ChainSealed
	c.Retired = true
	return c, nil
}
