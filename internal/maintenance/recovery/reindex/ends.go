package reindex

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/visibility"
)

// position is a place in a log.
type position struct {
	attachment fragment.Attachment
	lsn        fragment.LSN
}

// following is what the objects after a cut tell of the ends of its logs.
type following struct {
	next  map[fragment.LogID]position // the first that each log has there
	begun map[stay]bool               // the stays that begin there
	// closed says that an index is among them. So a log that is not in next has not been on the chain.
	closed bool
}

func (f *following) note(log fragment.LogID, a fragment.Attachment, lsn fragment.LSN) {
	p, ok := f.next[log]
	if !ok || a < p.attachment || a == p.attachment && lsn < p.lsn {
		f.next[log] = position{a, lsn}
	}
}

// mayContinue reports whether a stay may have reached its known end only after the cut.
func (f *following) mayContinue(k stay) bool {
	p, seen := f.next[k.log]
	if !seen {
		return f.closed
	}
	return k.attachment >= p.attachment
}

// readFollowing reads the directories after a draft, up to the end of the first index that can be read.
func (r *rebuild) readFollowing(ctx context.Context, d *draft) (*following, error) {
	f := &following{next: make(map[fragment.LogID]position), begun: make(map[stay]bool)}
	from, to := d.index.To, d.index.To
	for _, cut := range d.later {
		if !cut.Compacted() {
			to = cut.To
		}
		x, err := r.readIndex(ctx, cut)
		if err != nil {
			return nil, err
		}
		index := x.index
		if index != nil {
			for _, l := range index.Logs {
				if len(l.Rows) > 0 {
					f.note(l.Log, l.Attachment, l.Rows[0].First)
				}
			}
		} else if index, err = r.firstUnreferencedAt(ctx, cut.To); err != nil { // its rows may be from before the draft
			return nil, err
		}
		if index != nil {
			f.closed = true
			for _, s := range index.States {
				f.note(s.Log, s.Attachment, s.End)
			}
			break
		}
	}
	return f, r.noteDirectories(ctx, f, from, to)
}

// noteDirectories adds what the fragments [from, to) tell. The draft ends at from.
func (r *rebuild) noteDirectories(ctx context.Context, f *following, from, to uint64) error {
	return scan(ctx, r.store, r.Chain, r.listed.fragments(from, to), segment.ScanOptions{}, func(id fragment.ObjectID, x *segment.Scanned) error {
		if x.Damage != nil {
			return nil
		}
		if id.N == from { // it tells the ends of the draft's last fragment
			for _, e := range x.Directory.PrevEnds {
				f.note(e.Log, e.Attachment, e.LSN)
			}
		}
		for _, a := range x.Directory.Attached {
			f.begun[stay{a.Log, a.Attachment}] = true
		}
		for _, s := range x.Directory.Slices {
			f.note(s.Log, s.Attachment, s.First)
		}
		for _, s := range x.Directory.States {
			f.note(s.Log, s.Attachment, s.End)
		}
		return nil
	})
}

// ends are the states of the logs while their ends are searched.
type ends map[fragment.LogID]fragment.LogState

func (e ends) raise(k stay, end fragment.LSN) {
	s := e[k.log]
	s.Log = k.log
	s.Attachment = max(s.Attachment, k.attachment)
	s.End = max(s.End, end)
	e[k.log] = s
}

// findEnds gives a draft the ends of its logs, where no replay of all its fragments has.
func (r *rebuild) findEnds(ctx context.Context, d *draft) error {
	x, err := r.endingWith(ctx, d)
	if err != nil {
		return err
	}
	if x != nil {
		d.index.States = indexstore.Ends(x.States)
		return nil
	}
	f, err := r.readFollowing(ctx, d)
	if err != nil {
		return err
	}
	e := make(ends)
	for _, s := range indexstore.Ends(cmp.Or(d.partial, r.before).States) {
		e[s.Log] = s
	}
	for log, p := range f.next {
		if k := (stay{log, p.attachment}); !f.begun[k] {
			e.raise(k, p.lsn)
		}
	}
	reach := func(k stay, end fragment.LSN) {
		if !f.mayContinue(k) {
			e.raise(k, end)
		}
	}
	for _, x := range r.needs.extentsOn(r.Chain.Epoch) {
		if x.reached > x.first {
			reach(x.stay, x.reached)
		}
	}
	if d.index.Compacted {
		for k, highest := range r.spares.reach {
			reach(k, highest[len(highest)-1])
		}
		r.skipUnproven(e, f)
	}
	d.index.States = slices.SortedFunc(maps.Values(e), func(a, b fragment.LogState) int { return cmp.Compare(a.Log, b.Log) })
	return nil
}

// endingWith returns another index that ends where a draft does, or nil.
func (r *rebuild) endingWith(ctx context.Context, d *draft) (*fragment.Index, error) {
	if x, err := r.firstUnreferencedAt(ctx, d.index.To); x != nil || err != nil {
		return x, err
	}
	err := r.replay(ctx, d)
	return d.replayed, err
}

func (r *rebuild) firstUnreferencedAt(ctx context.Context, to uint64) (*fragment.Index, error) {
	for x, err := range r.unreferencedAt(ctx, to) {
		return x.index, err
	}
	return nil, nil
}

// skipUnproven makes the logs that end on this chain skip LSNs, unless a later object has their end. Only the lost
// index could tell whether the pack with their last entries is lost too.
func (r *rebuild) skipUnproven(e ends, f *following) {
	if f.closed {
		return
	}
	skipped := make(map[fragment.LogID]bool)
	for _, k := range slices.Concat(r.Attached, chainmeta.Attachments(r.State, r.Chain.Epoch)) {
		_, proven := f.next[k.Log]
		movedOn := k.Attachment < max(r.LastAttachments[k.Log], e[k.Log].Attachment)
		if proven || movedOn || skipped[k.Log] || isWrittenOnce(r.State, k.Log) {
			continue
		}
		e.raise(stay{k.Log, k.Attachment}, max(e[k.Log].End, k.First)+visibility.LostUnknown)
		skipped[k.Log] = true
	}
}

// attached returns the logs whose last extent is on the chain.
func (r *rebuild) attached() []segment.Stay {
	if r.Seal == nil {
		return r.Attached
	}
	return slices.DeleteFunc(chainmeta.Attachments(r.State, r.Chain.Epoch), func(k segment.Stay) bool {
		return k.Attachment < r.LastAttachments[k.Log]
	})
}

// isWrittenOnce reports whether a log is a base or holds a snapshot. The metadata know where a finished one ends.
func isWrittenOnce(s *fsm.State, id fragment.LogID) bool {
	l, ok := s.Log(id)
	if !ok {
		return false
	}
	_, isSnapshot := fsm.SnapshotOwner(l.Name)
	return isSnapshot || fsm.IsBase(l.Name)
}
