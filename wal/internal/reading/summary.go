package reading

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/storage/indexstore"
)

// summary has what a listing says about the extents on one sealed chain, in 40 bytes for each. It is sorted by attachment.
// An extent with a lost or missing row is not in it.
type summary []extentSum

// extentSum sums up the rows of one attachment, which have the entries [first, end).
type extentSum struct {
	attachment uint32
	last       bool // the log's state on the chain ends with it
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

var errLargeIndexes = errors.New("its indexes are large for the number of its logs")

// summarize reads the indexes of a sealed chain, whose rows must have at most bytesMax bytes. It decodes one block at a time.
func summarize(ctx context.Context, store indexstore.Store, c *fsm.Chain, bytesMax int) (summary, error) {
	var refs []fsm.Ref
	for _, cut := range c.Cuts {
		refs = append(refs, cut.Index)
	}
	refs = append(refs, c.Seal.Index)
	sums := make(map[fragment.Attachment]extentSum)
	closed := make(map[fragment.LogID]bool)
	noteClosed := func(x *fragment.Index) {
		for _, state := range x.States {
			if state.Stream != nil && state.Stream.Closed != 0 {
				closed[state.Log] = true
			}
		}
	}
	for i, ref := range refs {
		stored, err := indexstore.Open(ctx, store, indexstore.Ref(ref))
		if err != nil {
			return nil, err
		}
		bytesMax -= int(ref.Size)
		if stored.Root != nil {
			bytesMax -= indexstore.Size(stored.Root.Rows)
		}
		if bytesMax < 0 {
			return nil, errLargeIndexes
		}
		isLast := i == len(refs)-1
		if isLast {
			if err := stored.EachStateBlock(ctx, store, noteClosed); err != nil {
				return nil, err
			}
		}
		err = stored.EachRowBlock(ctx, store, func(x *fragment.Index) {
			addRows(sums, x)
			if isLast {
				markEnds(sums, x, closed)
			}
		})
		if err != nil {
			return nil, err
		}
	}
	all := make(summary, 0, len(sums))
	for _, e := range sums {
		if !e.broken {
			all = append(all, e)
		}
	}
	slices.SortFunc(all, func(a, b extentSum) int { return cmp.Compare(a.attachment, b.attachment) })
	return all, nil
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
