package reading

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// summary has what a listing says about the extents on one chain, in 40 bytes for each. It is sorted by attachment.
// An extent with a lost or missing row is not in it. Of an open chain it has only what is in the cuts.
type summary []extentSum

// extentSum sums up the rows of one attachment, which have the entries [first, end).
type extentSum struct {
	attachment uint32
	last       bool // the chain is sealed, and the log's state there ends with it
	closed     bool // and says that the log is closed
	broken     bool
	first, end fragment.LSN
	bytes      uint64
	appended   fragment.Micros
}

// find returns the sum of an extent, if that has all its entries from the first on.
func (s summary) find(x fsm.Extent) (extentSum, bool) {
	i, ok := slices.BinarySearchFunc(s, x.Attachment, func(e extentSum, a fragment.Attachment) int {
		return cmp.Compare(fragment.Attachment(e.attachment), a)
	})
	if !ok || s[i].first != x.First {
		return extentSum{}, false
	}
	return s[i], true
}

func (e *extentSum) add(r fragment.Row) {
	switch {
	case r.End() <= e.end && !r.Lost: // the index of a seal may repeat rows
	case r.Lost, r.First != e.end:
		e.broken = true
	default:
		e.end = r.End()
		e.bytes += uint64(r.Length)
		e.appended = max(e.appended, r.TimeMax)
	}
}

const (
	// indexesAtOnce and batchBytes bound the indexes of one chain that are read at a time.
	indexesAtOnce = 24
	batchBytes    = 256 << 10
	// partBytesMax bounds the parts of indexes that the summaries of one page hold in memory.
	partBytesMax = 32 << 20
)

var errLargeIndexes = errors.New("its indexes are large for the number of logs that were listed")

// summarizer makes the summary of one chain. It reads several indexes at a time, and decodes one block at a time.
type summarizer struct {
	store      checked.Store
	parts      *semaphore.Weighted // of partBytesMax
	blocksLeft int                 // that it may still read
	sums       map[fragment.Attachment]extentSum
}

// summarize reads the indexes of a chain. It returns errLargeIndexes if they have more than blocksMax blocks of rows.
func summarize(ctx context.Context, store checked.Store, parts *semaphore.Weighted, c *fsm.Chain, blocksMax int) (summary, error) {
	z := &summarizer{store: store, parts: parts, blocksLeft: blocksMax, sums: make(map[fragment.Attachment]extentSum)}
	refs := indexesOf(c)
	for len(refs) > 0 {
		n := batchLen(refs)
		indexes, err := z.open(ctx, refs[:n])
		if err != nil {
			return nil, err
		}
		refs = refs[n:]
		endsWithSeal := len(refs) == 0 && c.State == fsm.ChainSealed
		if err := z.addAll(ctx, indexes, endsWithSeal); err != nil {
			return nil, err
		}
	}
	all := make(summary, 0, len(z.sums))
	for _, e := range z.sums {
		if !e.broken {
			all = append(all, e)
		}
	}
	slices.SortFunc(all, func(a, b extentSum) int { return cmp.Compare(a.attachment, b.attachment) })
	return all, nil
}

// indexesOf returns the indexes of a chain's cuts, and then that of its seal if it has one.
func indexesOf(c *fsm.Chain) (refs []fragment.IndexRef) {
	for _, cut := range c.Cuts {
		refs = append(refs, cut.Index)
	}
	if c.State == fsm.ChainSealed && !c.Retired {
		refs = append(refs, c.Seal.Index)
	}
	return refs
}

// batchLen returns how many of refs to read together, at least one. An index without parts stays decoded meanwhile, so their size counts too.
func batchLen(refs []fragment.IndexRef) int {
	var bytes uint64
	for i, ref := range refs {
		if i == indexesAtOnce || bytes >= batchBytes {
			return i
		}
		bytes += ref.Size
	}
	return len(refs)
}

// open reads the first object of each index, and counts the blocks.
func (z *summarizer) open(ctx context.Context, refs []fragment.IndexRef) ([]indexstore.Index, error) {
	indexes := make([]indexstore.Index, len(refs))
	reads, ctx := errgroup.WithContext(ctx)
	for i, ref := range refs {
		z.blocksLeft -= 1 + int(ref.Size)/indexstore.Limits.Block
		if z.blocksLeft < 0 {
			break
		}
		reads.Go(func() (err error) {
			indexes[i], err = indexstore.Open(ctx, z.store, ref)
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	for _, x := range indexes {
		for _, p := range rowParts(x) {
			z.blocksLeft -= len(p.Blocks)
		}
	}
	if z.blocksLeft < 0 {
		return nil, errLargeIndexes
	}
	return indexes, nil
}

// addAll reads the rows of indexes concurrently, and adds them in order.
func (z *summarizer) addAll(ctx context.Context, indexes []indexstore.Index, endsWithSeal bool) error {
	reads, ctx := errgroup.WithContext(ctx)
	turn := make(chan struct{})
	close(turn)
	for i, x := range indexes {
		// In order, so that no index holds memory that an earlier one waits for.
		bytes := int64(min(indexstore.Size(rowParts(x)), indexstore.Limits.RowPart))
		if err := z.parts.Acquire(ctx, bytes); err != nil {
			return cmp.Or(reads.Wait(), err)
		}
		isSeal := endsWithSeal && i == len(indexes)-1
		mine, next := turn, make(chan struct{})
		reads.Go(func() error {
			defer z.parts.Release(bytes)
			err := z.add(ctx, x, isSeal, mine)
			<-mine // it may have had no block
			close(next)
			return err
		})
		turn = next
	}
	return reads.Wait()
}

// add adds the rows of an index, once turn is closed.
func (z *summarizer) add(ctx context.Context, x indexstore.Index, isSeal bool, turn <-chan struct{}) error {
	closed := make(map[fragment.LogID]bool)
	if isSeal {
		err := x.EachStateBlock(ctx, z.store, func(block *fragment.Index) { noteClosed(closed, block) })
		if err != nil {
			return err
		}
	}
	return x.EachRowBlock(ctx, z.store, func(block *fragment.Index) {
		<-turn
		addRows(z.sums, block)
		if isSeal {
			markEnds(z.sums, block, closed)
		}
	})
}

func rowParts(x indexstore.Index) []indexstore.Part {
	if x.Root == nil {
		return nil
	}
	return x.Root.Rows
}

func noteClosed(closed map[fragment.LogID]bool, x *fragment.Index) {
	for _, state := range x.States {
		if state.Stream != nil && state.Stream.Closed != 0 {
			closed[state.Log] = true
		}
	}
}

func addRows(sums map[fragment.Attachment]extentSum, x *fragment.Index) {
	for _, l := range x.Logs {
		if len(l.Rows) == 0 {
			continue
		}
		e, ok := sums[l.Attachment]
		if !ok {
			e = extentSum{attachment: uint32(l.Attachment), first: l.Rows[0].First, end: l.Rows[0].First}
		}
		for _, r := range l.Rows {
			e.add(r)
		}
		sums[l.Attachment] = e
	}
}

// markEnds takes a block of the chain's last index. Every block with rows of a log has its end, so the last one decides.
func markEnds(sums map[fragment.Attachment]extentSum, x *fragment.Index, closed map[fragment.LogID]bool) {
	for _, state := range x.States {
		if e, ok := sums[state.Attachment]; ok {
			e.last = e.end == state.End
			e.closed = closed[state.Log]
			sums[state.Attachment] = e
		}
	}
}
