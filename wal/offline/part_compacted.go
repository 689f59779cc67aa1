package offline

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// CompactedPart is a compacted cut. Only the fragments and packs that its index lists must be
// there, and only the slices that the index has rows of hold entries.
type CompactedPart struct {
	Chain segment.Chain // Cluster and Epoch
	Cut   fragment.Cut
	Sure  func(ctx context.Context) (bool, error) // as in Part; nil: all must be there
}

// CheckIndex reads both copies of the cut's index and of its parts, and returns a problem for each that is damaged or
// missing. The index is nil if it cannot be read. If it is stored in parts, its states lack the producers.
// Errors: those of Sure; the store's.
func (p CompactedPart) CheckIndex(ctx context.Context, store segment.Store) (x *fragment.Index, found []Problem, err error) {
	return p.checkIndex(ctx, &partChecks{store: store, sure: p.Sure})
}

func (p CompactedPart) checkIndex(ctx context.Context, parts *partChecks) (*fragment.Index, []Problem, error) {
	stored, found, err := p.checkCopies(ctx, parts.store)
	if err != nil || stored == (indexstore.Index{}) {
		return nil, found, err
	}
	if parts.count != nil {
		for range 2 - len(found) {
			parts.count(int64(p.Cut.Index.Size))
		}
	}
	ofParts, err := parts.check(ctx, stored.Root)
	if err != nil {
		return nil, nil, err
	}
	var x *fragment.Index
	lost, err := confirmed(ctx, p.Sure, func() (_ []Problem, err error) {
		x, err = stored.ReadRows(ctx, parts.store)
		return objectProblem(p.Cut.Index.Key, err)
	})
	for i := range lost {
		lost[i].Detail += fmt.Sprintf("; a part of the index of objects [%d, %d) is lost, and with it the entries of its logs", p.Cut.From, p.Cut.To)
	}
	return x, slices.Concat(found, ofParts, lost), err
}

// checkCopies reads the two objects that the cut names. The index is zero if neither can be read.
func (p CompactedPart) checkCopies(ctx context.Context, store segment.Store) (x indexstore.Index, found []Problem, err error) {
	_, id, err := fragment.ParsePackKey(p.Cut.Index.Key)
	if err != nil {
		return x, nil, err
	}
	for _, key := range fragment.CompactedIndexKeys(p.Chain.Epoch, id.Job) {
		problems, err := confirmed(ctx, p.Sure, func() ([]Problem, error) {
			good, err := p.readCopy(ctx, store, key)
			if err == nil {
				x = good
			}
			return objectProblem(key, err)
		})
		if err != nil {
			return x, nil, err
		}
		found = append(found, problems...)
	}
	detail := "; it is one of two copies of a compacted index: copy the other one to this key"
	if len(found) == 2 {
		detail = fmt.Sprintf("; both copies of the index of objects [%d, %d) are lost: no entry of these can be read", p.Cut.From, p.Cut.To)
	}
	if len(found) == 1 && found[0].Kind != KindNewer {
		found[0].fromTwin(fragment.CompactedIndexKeys(p.Chain.Epoch, id.Job))
	}
	for i := range found {
		found[i].Detail += detail
	}
	return x, found, nil
}

// readCopy reads one copy of the cut's index, and compares it with what the metadata say.
func (p CompactedPart) readCopy(ctx context.Context, store segment.Store, key string) (indexstore.Index, error) {
	name := checked.Parse(p.Chain.Cluster, key)
	name.From, name.To = p.Cut.From, p.Cut.To
	x, o, err := indexstore.OpenKey(ctx, store, name)
	if v := checked.VerdictOf(err); v == checked.Missing || v == checked.Unanswered {
		return x, err
	}
	if ref, sum := p.Cut.Index, fragment.Checksum(o.Data); uint64(o.Size) != ref.Size || sum != ref.Checksum {
		return x, &fragment.CorruptError{Object: key, Reason: fmt.Sprintf(
			"%d bytes with checksum %08x, the metadata say %d with %08x", o.Size, sum, ref.Size, ref.Checksum)}
	}
	if err != nil {
		return x, err
	}
	if _, _, compacted := x.Range(); !compacted {
		return x, &fragment.CorruptError{Object: key, Reason: fmt.Sprintf("is not a compacted index of objects [%d, %d)", p.Cut.From, p.Cut.To)}
	}
	return x, nil
}

// Check reads every byte of x.Objects[from:], one object at a time, and checks them against the rows of x, the cut's
// index. It returns one problem for each range of a log that cannot be read, and one for each damaged object that loses
// no entry. If from is 0, it also reports what was lost before the compaction. Problems have no log names.
//
// next is len(x.Objects), unless Sure or the store returns an error for object next.
func (p CompactedPart) Check(ctx context.Context, store segment.Store, x *fragment.Index, from int) (found []Problem, next int, err error) {
	rows := make(map[fragment.ObjectID][]stayRow, len(x.Objects))
	for i := range x.Logs {
		l := &x.Logs[i]
		for j, r := range l.Rows {
			switch {
			case !r.Lost:
				rows[r.Object()] = append(rows[r.Object()], stayRow{l, &l.Rows[j]})
			case from == 0:
				found = append(found, Problem{
					Kind: KindGap, Object: fragment.ChainKey(p.Chain.Epoch, r.N), Log: l.Log, From: r.First, To: r.End(),
					Chain: p.Chain.Epoch, Attachment: l.Attachment, Detail: "was lost before it was compacted",
				})
			}
		}
	}
	for next = from; next < len(x.Objects); next++ {
		id := x.Objects[next].ID
		problems, err := confirmed(ctx, p.Sure, func() ([]Problem, error) { return p.checkObject(ctx, store, id, rows[id]) })
		if err != nil {
			return found, next, fmt.Errorf("check %s: %w", id.Key(p.Chain.Epoch), err)
		}
		found = append(found, problems...)
	}
	return found, next, nil
}

// stayRow is a row of an index, and the attachment that it belongs to.
type stayRow struct {
	stay *fragment.IndexLog
	*fragment.Row
}

func (p CompactedPart) checkObject(ctx context.Context, store segment.Store, id fragment.ObjectID, rows []stayRow) (found []Problem, err error) {
	name := checked.At(p.Chain.Cluster, p.Chain.Epoch, id)
	name.Kinds = []fragment.Kind{fragment.KindFragment, fragment.KindPack}
	o, damage := checked.Read(ctx, store, name, checked.Whole)
	key, b := o.Key, o.Data
	whole, err := objectProblem(key, damage)
	if err != nil || isNewer(damage) {
		return whole, err
	}
	for _, r := range rows {
		start := min(int(r.Offset), len(b))
		_, err := fragment.ReadRow(r.stay.Log, r.stay.Attachment, p.Chain.Epoch, *r.Row, b[start:min(start+int(r.Length), len(b))])
		switch n := len(found); {
		case err == nil:
		case n > 0 && found[n-1].Attachment == r.stay.Attachment && found[n-1].To == r.First:
			found[n-1].To = r.End()
		default:
			lost := Problem{Object: key, Log: r.stay.Log, From: r.First, To: r.End(), Chain: p.Chain.Epoch, Attachment: r.stay.Attachment}
			lost.Kind, lost.Detail = KindMismatch, "does not hold what its index says: "+reason(err)
			if damage != nil {
				lost.Kind, lost.Detail = kindOf(damage), reason(damage)
			}
			found = append(found, lost)
		}
	}
	if found == nil {
		return whole, nil
	}
	return found, nil
}

// confirmed returns the problems of an object only if it must still be there, and a check
// after that is known finds them too.
func confirmed(ctx context.Context, sure func(context.Context) (bool, error), check func() ([]Problem, error)) ([]Problem, error) {
	found, err := check()
	if found == nil || err != nil || sure == nil {
		return found, err
	}
	if must, err := sure(ctx); !must || err != nil {
		return nil, err
	}
	return check()
}

// objectProblem converts damage to a problem. Any other error is the store's, and is returned as an error.
func objectProblem(key string, err error) ([]Problem, error) {
	if errs.Damaged(err) || isNewer(err) {
		return []Problem{{Kind: kindOf(err), Object: key, Detail: reason(err)}}, nil
	}
	return nil, err
}
