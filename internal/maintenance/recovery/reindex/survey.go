package reindex

import (
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// indexesAtOnce bounds the indexes of a chain that are checked at the same time, and the parts of each.
const indexesAtOnce = 4

// survey is what the indexes of a chain say before any is rebuilt.
type survey struct {
	mu              sync.Mutex // guards all while the indexes are read
	lost            bool       // an index or a part has no intact copy
	seenParts       map[checked.PartID]bool
	lostParts       map[checked.PartID]bool
	used            map[fragment.ObjectID]bool // the objects that a row is in
	lostRows        map[stay][]fsm.Range
	cutsWithoutRows map[fragment.Cut]bool
}

// survey reads every index and part of cuts. It replaces a lost or damaged twin by the other one.
func (r *rebuild) survey(ctx context.Context, cuts []fragment.Cut) (*survey, error) {
	s := &survey{
		seenParts: make(map[checked.PartID]bool), lostParts: make(map[checked.PartID]bool),
		used: make(map[fragment.ObjectID]bool), lostRows: make(map[stay][]fsm.Range), cutsWithoutRows: make(map[fragment.Cut]bool),
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(indexesAtOnce)
	for _, cut := range cuts {
		g.Go(func() error {
			x, err := r.readIndex(ctx, cut)
			if err != nil {
				return err
			}
			if err := r.repairCompactedTwin(ctx, cut); err != nil {
				return err
			}
			return r.repairParts(ctx, s, s.add(cut, x))
		})
	}
	return s, g.Wait()
}

// add notes an index, and returns those of its parts that no other index has brought.
func (s *survey) add(cut fragment.Cut, x stored) (parts []checked.PartID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range x.root.Parts() {
		if !s.seenParts[p.ID] {
			s.seenParts[p.ID] = true
			parts = append(parts, p.ID)
		}
	}
	if x.index == nil {
		s.lost = true
		s.cutsWithoutRows[cut] = true
		return parts
	}
	for _, l := range x.index.Logs {
		for _, row := range l.Rows {
			if row.Lost {
				k := stay{l.Log, l.Attachment}
				s.lostRows[k] = append(s.lostRows[k], rangeOf(row))
			} else {
				s.used[row.Object()] = true
			}
		}
	}
	return parts
}

func (r *rebuild) repairCompactedTwin(ctx context.Context, cut fragment.Cut) error {
	if !cut.Compacted() {
		return nil
	}
	_, err := r.repairTwins(ctx, cut.Index.Keys(), func(data []byte) bool { return refOf(cut.Index.Key, data) == cut.Index })
	return err
}

func (r *rebuild) repairParts(ctx context.Context, s *survey, parts []checked.PartID) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(indexesAtOnce)
	for _, id := range parts {
		g.Go(func() error {
			keys := id.Keys(r.Chain.Epoch)
			found, err := r.repairTwins(ctx, keys[:], func(data []byte) bool { return id.Check(keys[0], data) == nil })
			if !found {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.lost = true
				s.lostParts[id] = true
			}
			return err
		})
	}
	return g.Wait()
}

// repairTwins gives all keys the bytes of one that is intact. It reports false if none is.
func (r *rebuild) repairTwins(ctx context.Context, keys []string, intact func([]byte) bool) (bool, error) {
	var good []byte
	var bad []string
	for _, key := range keys {
		data, err := checked.Twice(func() ([]byte, error) {
			data, _, err := r.store.ReadRange(ctx, key, 0, fragment.ObjectBytesMax+1)
			if err == nil && !intact(data) {
				err = fragment.ErrCorrupt
			}
			return data, err
		})
		switch {
		case err == nil:
			good = data
		case errs.Damaged(err):
			bad = append(bad, key)
		default:
			return false, errs.Object("read", key, err)
		}
	}
	if good == nil {
		return false, nil
	}
	for _, key := range bad {
		if err := put(ctx, r.store, key, good); err != nil {
			return false, err
		}
	}
	return true, nil
}

// stored is what can be read of an index.
type stored struct {
	root *indexstore.Root // nil if the index has no parts, or is lost
	// index has the rows and ends, and without a root the producers too. It is nil if any row is lost.
	index *fragment.Index
}

// readIndex reads the index of a cut without its state parts. It leaves out the rows from before the cut, which the
// index of a seal has if its range was compacted.
func (r *rebuild) readIndex(ctx context.Context, cut fragment.Cut) (stored, error) {
	x, root, err := indexstore.ReadRows(ctx, r.store, cut.Index)
	if errs.Damaged(err) {
		return stored{root: root}, nil
	}
	if err != nil {
		return stored{}, err
	}
	if !x.Compacted && x.From < cut.From {
		x.From = cut.From
		for i, l := range x.Logs {
			x.Logs[i].Rows = slices.DeleteFunc(l.Rows, func(row fragment.Row) bool { return row.N < cut.From })
		}
		x.Logs = slices.DeleteFunc(x.Logs, func(l fragment.IndexLog) bool { return len(l.Rows) == 0 })
	}
	return stored{root: root, index: x}, nil
}

// hasStates reports whether no state part of an index is lost.
func (s *survey) hasStates(x stored) bool {
	return !slices.ContainsFunc(x.root.StateParts(), func(p indexstore.Part) bool { return s.lostParts[p.ID] })
}
