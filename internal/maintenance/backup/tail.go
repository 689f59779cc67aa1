package backup

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// tailReadsAtOnce bounds the memory of a tail, whose sizes no index tells.
const tailReadsAtOnce = 8

// copyTail copies the fragments behind the last cut of an unsealed chain.
//
// The tail ends where its writer said. Without that, it ends at the first hole or seal, or before the first fragment
// with an attachment that the snapshot does not know. That fragment was frozen after the snapshot was taken.
// So the tail holds all that was acknowledged before, and every entry that a trim or the end
// of an extent in the snapshot refers to. And no log goes on in the copy of one chain while
// the copy of its previous chain lacks entries.
func (p *pass) copyTail(ctx context.Context, c *fsm.Chain) error {
	have, err := p.list(ctx, c)
	if err != nil {
		return err
	}
	n := chainmeta.CutsEnd(c)
	defer func() { p.tails[uint64(c.Epoch)] = n }()
	last, durable := p.reaches[c.Epoch].last, p.reaches[c.Epoch].durable
	defer p.readAhead(ctx, have.fragmentKeys(n, last))()
	for n <= last {
		batch := make([]loaded, min(last-n+1, tailReadsAtOnce))
		g, reading := errgroup.WithContext(ctx)
		for i := range batch {
			o := chainmeta.Data(c.Epoch, fragment.ObjectID{N: n + uint64(i)})
			o.Kinds = append(o.Kinds, fragment.KindSeal)
			g.Go(func() (err error) {
				batch[i], err = p.loadTail(reading, have, o)
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return err
		}
		for _, l := range batch {
			if errors.Is(l.damage, fs.ErrNotExist) && n > durable || l.head.Kind == fragment.KindSeal || p.postdates(l.directory) {
				return nil
			}
			if l.directory == nil {
				if l.Rows, err = p.lostRows(ctx, c, n); err != nil {
					return err
				}
			}
			if err := p.takeTail(ctx, l); err != nil {
				return err
			}
			n++
		}
	}
	return nil
}

// reach is the result of reachOf.
type reach struct{ last, durable uint64 }

// findReaches takes the ends of the tails from the writers or, failing that, from the bucket, each at its own time.
func (c *Config) findReaches(ctx context.Context, s *fsm.State) error {
	c.reaches = map[fragment.Epoch]reach{}
	if c.oneMoment() {
		for epoch, last := range c.moment.LastFragments {
			c.reaches[fragment.Epoch(epoch)] = reach{last: last, durable: last}
		}
		return nil
	}
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(requestsAtOnce)
	for chain := range s.Unsealed() {
		g.Go(func() error {
			last, durable, err := reachOf(ctx, c.Source, chain)
			mu.Lock()
			defer mu.Unlock()
			c.reaches[chain.Epoch] = reach{last, durable}
			return err
		})
	}
	return g.Wait()
}

// reachOf returns the last object that a tail can have, and the last that is known to have
// been durable. A hole up to that one is a lost fragment, not the end.
func reachOf(ctx context.Context, source segment.Store, c *fsm.Chain) (last, durable uint64, err error) {
	prefix := fragment.ChainPrefix(c.Epoch)
	for key, err := range source.List(ctx, prefix, fragment.ChainKey(c.Epoch, chainmeta.CutsEnd(c)-1)) {
		if err != nil {
			return 0, 0, errs.Object("list", prefix, err)
		}
		if _, n, err := fragment.ParseChainKey(key); err == nil {
			last = n
		}
	}
	durable = max(c.DurableHint, last-min(last, uint64(c.Window)))
	if last > 0 {
		key := fragment.ChainKey(c.Epoch, last)
		b, _, err := source.ReadRange(ctx, key, 0, fragment.HeadLen)
		if err != nil && !errs.Damaged(err) {
			return 0, 0, errs.Object("read", key, err)
		}
		switch h, err := fragment.DecodeHead(b); {
		case err != nil: // it tells nothing, and is reported if the tail gets there
		case h.Kind == fragment.KindFragment:
			durable = max(durable, min(h.Durable, last))
		default:
			durable = max(durable, last-1)
		}
	}
	return max(last, durable), durable, nil
}

// loadTail reads an object from the target if that has it, and otherwise from the source.
func (p *pass) loadTail(ctx context.Context, have *inventory, o chainmeta.Object) (loaded, error) {
	listed := have.has(o.ID) || p.suspect[o.Key()]
	if listed {
		l, err := p.load(ctx, p.ahead.target, o)
		if l.stored = true; err != nil || l.damage == nil {
			return l, err
		}
	}
	l, err := p.load(ctx, p.ahead.source, o)
	l.replace = listed
	return l, err
}

// postdates reports whether a fragment has an attachment that the snapshot does not know.
func (p *pass) postdates(d *fragment.Directory) bool {
	highest := p.state.HighestAttachment()
	return d != nil && (slices.ContainsFunc(d.Attached, func(a fragment.Attached) bool { return a.Attachment > highest }) ||
		slices.ContainsFunc(d.States, func(s fragment.LogState) bool { return s.Attachment > highest }) ||
		slices.ContainsFunc(d.Slices, func(s fragment.Slice) bool { return s.Attachment > highest }))
}

// lostRows returns what the unreadable fragment n of a tail held, as far as its neighbours
// tell: the next fragment repeats where its slices ended.
func (p *pass) lostRows(ctx context.Context, c *fsm.Chain, n uint64) (rows []chainmeta.Row, err error) {
	if err := p.checkFresh(ctx); err != nil {
		return nil, err
	}
	next, err := p.load(ctx, p.Source, chainmeta.Data(c.Epoch, fragment.ObjectID{N: n + 1}))
	if err != nil || next.directory == nil {
		return nil, err
	}
	x, err := segment.ReadIndex(ctx, p.Source, segment.Chain{Cluster: p.state.Cluster().ID, Epoch: c.Epoch}, chainmeta.AllCuts(c))
	if errs.Damaged(err) {
		return nil, nil // it is reported with its cut
	} else if err != nil {
		return nil, err
	}
	for _, s := range x.States {
		p.reach(s.Log, s.Attachment, s.End)
	}
	for _, e := range next.directory.PrevEnds {
		needed := fsm.Union(p.state.Uses(e.Log, e.Attachment))
		if len(needed) == 0 {
			continue
		}
		first := max(needed[0].From, p.end(e.Attachment))
		if l, live := p.state.Log(e.Log); live {
			extents := l.AllExtents()
			if i := slices.IndexFunc(extents, func(x fsm.Extent) bool { return x.Attachment == e.Attachment }); i >= 0 {
				first = max(extents[i].First, p.end(e.Attachment))
			}
		}
		if first < e.LSN {
			rows = append(rows, chainmeta.Row{Log: e.Log, Attachment: e.Attachment, Row: fragment.Row{First: first, Count: uint64(e.LSN - first), Lost: true}})
		}
	}
	return rows, nil
}

func (p *pass) takeTail(ctx context.Context, l loaded) error {
	if d := l.directory; d != nil {
		for _, e := range d.PrevEnds {
			p.reach(e.Log, e.Attachment, e.LSN)
		}
		for _, s := range d.Slices {
			p.reach(s.Log, s.Attachment, s.End())
			p.tailBytes += uint64(s.Length)
		}
	}
	if l.stored && l.head.Kind != fragment.KindGap {
		p.noteIntact(l.Object)
		return p.unmark(ctx, l.Key())
	}
	l.replace = l.replace || l.stored
	return p.spawn(ctx, len(l.bytes), func() error { return p.keep(ctx, l) })
}
