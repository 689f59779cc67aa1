package segment

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// Run is the numbers [From, To).
type Run struct{ From, To uint64 }

// Listing is the object numbers that a listing of a chain found, in order. It stores them as runs, so it stays small
// for a long chain.
type Listing struct {
	Runs    []Run
	Foreign []string // the first keys under the chain's prefix that are not chain objects
	Strange int      // the total number of such keys
}

// foreignMax bounds the foreign keys that a listing keeps.
const foreignMax = 100

// ListChain lists the objects of a chain from object from on.
func ListChain(ctx context.Context, store Store, e fragment.Epoch, from uint64) (Listing, error) {
	var l Listing
	after := ""
	if from > 0 {
		after = fragment.ChainKey(e, from-1)
	}
	for key, err := range store.List(ctx, fragment.ChainPrefix(e), after) {
		if err != nil {
			return Listing{}, fmt.Errorf("list chain %d: %w", uint64(e), err)
		}
		_, n, err := fragment.ParseChainKey(key)
		switch last := len(l.Runs) - 1; {
		case err != nil:
			if l.Strange++; l.Strange <= foreignMax {
				l.Foreign = append(l.Foreign, key)
			}
		case last >= 0 && l.Runs[last].To == n:
			l.Runs[last].To++
		default:
			l.Runs = append(l.Runs, Run{n, n + 1})
		}
	}
	return l, nil
}

// Len is the number of objects.
func (l Listing) Len() uint64 {
	var n uint64
	for _, r := range l.Runs {
		n += r.To - r.From
	}
	return n
}

func (l Listing) all() iter.Seq[uint64] { return l.after(0) }

// after yields the numbers from a number on.
func (l Listing) after(from uint64) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for _, r := range l.Runs {
			for n := max(r.From, from); n < r.To; n++ {
				if !yield(n) {
					return
				}
			}
		}
	}
}

// windowMax is the window assumed for a chain whose opening can't be read. No chain has a larger one.
const windowMax = 1024

// ScanChain walks a chain from its opening to its seal or first hole, using only the bucket, and then yields the
// objects beyond. An empty position that was once durable is yielded as damage, by the same rules that a sealer uses.
// If the chain was sealed before its opening was created, the opening is left out.
//
// It may run while the chain is written, and sees a prefix of it that holds at
// least what was there before l was listed. Cluster (zero: any) and Epoch of
// the chain must be set. Errors are those of ScanRange.
func ScanChain(ctx context.Context, store Store, c Chain, l Listing, o ScanOptions) iter.Seq2[*Scanned, error] {
	return func(yield func(*Scanned, error) bool) {
		c.Window = windowMax
		s := &scan{loader: loader{store: store, chain: c, opts: o}, listed: l, yield: yield}
		if o.From > 1 && !s.skipTo(ctx, o.From) {
			return
		}
		for x, err := range inOrder(ctx, o.ahead(), l.after(s.next), s.load) {
			if err != nil {
				yield(nil, err)
				return
			}
			if !s.fill(ctx, x.N, x) || !s.take(x) {
				return
			}
		}
		s.fill(ctx, max(o.Durable, o.Seal)+1, nil)
	}
}

// scan is a walk over one chain.
type scan struct {
	loader
	listed Listing
	yield  func(*Scanned, error) bool
	next   uint64 // the next position
	ended  bool   // at the seal, or at the first hole

	witnesses []*Scanned // heads read after a hole, as evidence that it was durable
	asked     uint64     // heads were read up to this position, exclusive
}

// skipTo yields the opening, and makes n the next position.
func (s *scan) skipTo(ctx context.Context, n uint64) bool {
	x, err := s.load(ctx, 0)
	if err != nil {
		return s.yield(nil, err) && false
	}
	more := s.take(x)
	s.next = n
	return more
}

// take yields an object.
func (s *scan) take(x *Scanned) bool {
	x.Beyond = s.ended
	if !s.ended {
		s.next = x.N + 1
		if x.Kind == fragment.KindSeal && x.N < s.opts.Seal {
			x.Damage = &checked.MisplacedError{Object: x.Key, Kind: x.Kind, Epoch: s.chain.Epoch, N: x.N, Cluster: x.Head.Cluster}
			x.Kind, x.Head, x.Directory = 0, fragment.Head{}, nil
		}
		s.ended = x.Kind == fragment.KindSeal || x.N > 0 && x.N == s.opts.Seal
		if x.Directory != nil && x.Directory.Opening != nil {
			s.chain.Window = max(1, uint64(x.Directory.Opening.Window))
		}
	}
	return s.yield(x, nil)
}

// fill handles the unlisted positions before to; then is the object at to, or nil. It reads those positions, because
// objects may have been created since the listing.
func (s *scan) fill(ctx context.Context, to uint64, then *Scanned) bool {
	for !s.ended && s.next < to {
		all, err := each(ctx, numbers(s.next, min(to, s.next+walkers)), s.load)
		if err != nil {
			return s.yield(nil, err) && false
		}
		for _, x := range all {
			if s.ended {
				break
			}
			if errors.Is(x.Damage, fs.ErrNotExist) {
				if x.N == 0 && then != nil && then.N == 1 && then.Kind == fragment.KindSeal {
					s.next = 1 // sealed before the writer created the opening
					continue
				}
				durable, err := s.wasDurable(ctx, x.N)
				if err != nil {
					return s.yield(nil, err) && false
				}
				if !durable {
					s.ended = true
					break
				}
			}
			if !s.take(x) {
				return false
			}
		}
	}
	return true
}

// wasDurable reports whether something proves that the empty position n once held an object, as sealer.wasDurable does.
// It uses only objects that existed before the position was found empty. A misplaced object proves nothing.
func (s *scan) wasDurable(ctx context.Context, n uint64) (bool, error) {
	if n <= max(s.opts.Durable, s.opts.Seal) {
		return true, nil
	}
	proves := func(x *Scanned) bool {
		switch {
		case x.N <= n || x.Kind == 0:
			return false
		case n == 0 || x.N >= n+s.chain.Window:
			return true
		}
		return x.Kind != fragment.KindFragment || x.Damage == nil && x.Head.Durable >= n
	}
	for _, x := range s.witnesses {
		if proves(x) {
			return true, nil
		}
	}
	heads := loader{store: s.store, chain: s.chain}
	for m := range s.listed.after(max(s.asked, n+1)) {
		x, err := heads.load(ctx, m)
		if err != nil {
			return false, err
		}
		s.asked = m + 1
		if x.Kind != 0 {
			s.witnesses = append(s.witnesses, x)
		}
		if proves(x) {
			return true, nil
		}
	}
	return false, nil
}
