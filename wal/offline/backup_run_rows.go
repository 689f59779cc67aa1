package offline

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/visibility"
)

// rowsAtOnce is how many rows of a log one lookup returns. For the largest topic they take 20 MiB.
const rowsAtOnce = 256

// cursor walks through the index rows of one log's LSNs [next, to).
type cursor struct {
	log      fragment.LogID
	extents  []fragment.SharedExtent // that end after next; the first is that of rows
	next, to fragment.LSN

	// One of these is set after lookUp, unless the cursor is done.
	rows []fragment.Row // the first holds next
	hole *api.DataLossError
}

// newCursor returns a cursor over LSNs that are in the log's own extents, or in those that it shares as a fork.
func newCursor(l *fsm.Log, from, to fragment.LSN) *cursor {
	return &cursor{log: l.ID, extents: visibility.Extents(l, to), next: from, to: to}
}

func (c *cursor) done() bool { return c.next >= c.to }

func (c *cursor) needsLookUp() bool { return !c.done() && len(c.rows) == 0 && c.hole == nil }

func stayOf(x fragment.SharedExtent) segment.Stay {
	return segment.Stay{Log: x.Log, Attachment: x.Attachment, First: x.First}
}

var errNoRow = fmt.Errorf("no index of the backup has these entries: %w", fragment.ErrCorrupt)

// lookUp finds the rows from c.next on, or the range that has none.
func (r *Run) lookUp(ctx context.Context, c *cursor) error {
	for len(c.extents) > 0 && c.extents[0].End <= c.next {
		c.extents = c.extents[1:]
	}
	if len(c.extents) == 0 {
		c.lose(c.to, fragment.ChainsPrefix(), errChainNotInRun)
		return nil
	}
	x := c.extents[0]
	if x.First > c.next {
		c.lose(x.First, fragment.ChainsPrefix(), errChainNotInRun)
		return nil
	}
	var rows []fragment.Row
	chain, err := r.chain(ctx, x.Epoch)
	if err == nil {
		rows, err = r.indexes.Rows(ctx, *chain.view, stayOf(x), c.next, rowsAtOnce)
	}
	switch {
	case errs.Damaged(err):
		c.lose(x.End, objectOf(err, x.Epoch), err)
	case err != nil:
		return err
	case len(rows) == 0:
		c.lose(x.End, cmp.Or(chain.lost, fragment.ChainPrefix(x.Epoch)), errNoRow)
	default:
		c.rows = slices.Clone(rows) // the cache may drop the block that they are part of
	}
	return nil
}

func (c *cursor) lose(to fragment.LSN, object string, err error) {
	c.hole = &api.DataLossError{Log: c.log, From: c.next, To: min(to, c.to), Object: object, Err: err}
}

// takeRow returns the first row as a piece, and moves the cursor behind it.
func (c *cursor) takeRow(read int) *piece {
	x, row := c.extents[0], c.rows[0]
	p := &piece{read: read, extent: x, from: c.next, to: min(row.End(), x.End, c.to), SliceRead: segment.SliceRead{Stay: stayOf(x), Row: row}}
	c.next = p.to
	c.rows = c.rows[1:]
	extentEnds := c.done() || c.next == x.End
	if extentEnds || len(c.rows) > 0 && c.rows[0].First != c.next { // the next lookup reports a gap between rows
		c.rows = nil
	}
	return p
}

// takeHole returns c.hole as a piece that needs no request, and moves the cursor behind it.
func (c *cursor) takeHole(read int) *piece {
	h := c.hole
	p := &piece{read: read, from: h.From, to: h.To}
	if len(c.extents) > 0 && c.extents[0].First <= h.From {
		p.extent = c.extents[0]
	}
	p.Slice.Damage = []segment.Damage{{From: h.From, To: h.To, Object: h.Object, Err: h.Err}}
	c.next = h.To
	c.hole = nil
	return p
}

// isAt reports whether the cursor's next row is a slice of that object.
func (c *cursor) isAt(e fragment.Epoch, object fragment.ObjectID) bool {
	return len(c.rows) > 0 && !c.rows[0].Lost && c.extents[0].Epoch == e && c.rows[0].Object() == object
}
