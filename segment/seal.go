package segment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// SealRequest says which chain to end, and what is known of it.
type SealRequest struct {
	Chain    Chain          // Node, Boot and Nonce are its writer's
	Cuts     []fragment.Cut // its committed cuts
	Durable  uint64         // objects up to this one are known to have been durable
	Attached []Stay         // the logs whose last extent is on this chain
	Sealer   Chain          // Node, Boot, Nonce and Incarnation of the sealer
	Applied  uint64         // raft index that the sealer has applied
	// Check is called with every head that is read. An error stops the sealing. It may be nil.
	Check  func(key string, h fragment.Head) error
	Logger *slog.Logger // nil: silent
	// Fresh is the staleness check of the metadata that Cuts come from; nil: none. It is
	// called before a gap is created, so that a collected fragment is not logged as lost,
	// and once more after the seal is found. Without it, the caller must make that check
	// before it commits the result.
	Fresh func(ctx context.Context) error
	// Tail is required for a chain that was written with a Journal, and nil for others.
	Tail *Tail
	// List has the sealer expect the end within a window after Durable, as FindEnd leaves it, and search
	// with a listing if the chain is longer. On a cloud's store that saves several rounds of reads. A
	// directory must be read whole for a listing.
	List bool
	// Cache gets the index, for the logs that continue on this node. It may be nil.
	Cache *Cache
}

// Stay identifies one attachment of a log to a chain.
type Stay struct {
	Log        fragment.LogID
	Attachment fragment.Attachment
	First      fragment.LSN // of the extent
}

// Sealed says where a chain ended and what it held since its last cut.
type Sealed struct {
	At    uint64 // number of the seal
	Index fragment.IndexRef
	// Content is what the index object holds: rows of [last cut, At), and
	// the states of all logs of the chain.
	Content *fragment.Index
	Lost    []LostError
}

// Seal ends a chain: it walks to the first hole, creates the seal there, and writes the index of the objects before it.
// Several sealers may run at once, and any of them may stop at any step. All that finish get the same result, and a
// restarted one finds the work already done. Seal fails if ctx ends or if the store or Check returns an error. It never
// fails because late fragments filled the hole, however often that happens.
//
// A hole that once was durable is not the end: the sealer creates a gap there and continues
// (docs/internals/architecture/sealing.md, "Sealing a chain").
func Seal(ctx context.Context, store Store, r SealRequest) (Sealed, error) {
	s := newSealer(store, r)
	at, err := s.createSeal(ctx)
	if err != nil {
		return Sealed{}, err
	}
	var stale error
	var checking sync.WaitGroup
	if r.Fresh != nil {
		checking.Go(func() { stale = r.Fresh(ctx) })
	}
	sealed, err := s.finish(ctx, at)
	checking.Wait()
	if err := cmp.Or(stale, err); err != nil {
		return Sealed{}, err
	}
	return sealed, nil
}

// CreateSeal is Seal without the index. The next Seal finds the same end.
func CreateSeal(ctx context.Context, store Store, r SealRequest) error {
	_, err := newSealer(store, r).createSeal(ctx)
	return err
}

func newSealer(store Store, r SealRequest) *sealer {
	if r.Logger == nil {
		r.Logger = slog.New(slog.DiscardHandler)
	}
	r.Chain = r.Chain.valid()
	r.Durable = max(r.Durable, r.Tail.uploaded())
	return &sealer{SealRequest: r, store: store, ahead: make(map[uint64]link)}
}

// createSeal returns the number of the seal.
func (s *sealer) createSeal(ctx context.Context) (uint64, error) {
	if err := s.begin(ctx); err != nil {
		return 0, fmt.Errorf("seal chain %d: %w", uint64(s.Chain.Epoch), err)
	}
	at, err := s.walk(ctx)
	if err != nil {
		return 0, fmt.Errorf("seal chain %d: %w", uint64(s.Chain.Epoch), err)
	}
	return at, nil
}

// sealer holds what a seal has found so far.
type sealer struct {
	SealRequest
	store Store
	found *findings
	ahead map[uint64]link // read already, by number
	hole  uint64          // missing when ahead was read, which has the 2W objects after it; 0: none
	long  bool            // the chain goes on beyond ahead
	// states are the state parts of the last cut, if they could be read.
	states []indexstore.Part

	previous link // the last link processed; zero right after a cut
}

// begin processes the part that needs no decisions about the end: the last cut, and all objects that were certainly
// durable.
func (s *sealer) begin(ctx context.Context) error {
	from := cutsEnd(s.Cuts)
	var base loadedIndex
	var durable []link
	g, reading := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		base, err = loadIndex(reading, s.store, s.Chain, s.Cuts, indexstore.Index.Read)
		return indexstore.EndLost(err)
	})
	if s.List {
		sure := max(from, s.Durable+1)
		g.Go(func() (err error) {
			durable, err = s.readDurable(reading, from, sure)
			return err
		})
		g.Go(func() error { return s.readAhead(reading, sure, s.Chain.Window) })
	} else {
		g.Go(func() (err error) {
			durable, err = s.findDurable(reading, from)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	s.states = base.root.StateParts()
	s.found = newFindings(s.Chain.Epoch, base.To, base.Index, s.Attached)
	if base.rebuilt != nil {
		s.found.carry(base.rebuilt)
	}
	return s.takeAll(durable)
}

// skipDurable processes the next objects, as far as they were certainly durable. It reads about one in 64 of them.
func (s *sealer) skipDurable(ctx context.Context) error {
	durable, err := s.findDurable(ctx, s.found.next())
	if err != nil {
		return err
	}
	return s.takeAll(durable)
}

// findDurable is readDurable up to near the chain's end, which it searches for.
func (s *sealer) findDurable(ctx context.Context, from uint64) ([]link, error) {
	probed := s.Chain
	if s.Tail != nil { // placeBeforeGap creates objects ahead of a hole, whatever the window
		probed.Window = max(probed.Window, uint64(len(endAfterLoss))+1)
	}
	search, start := gallop, from
	if s.List {
		search, start = listEnd, max(from, s.Durable+1)
	}
	sure, err := search(ctx, s.store, probed, start)
	if err != nil {
		return nil, err
	}
	return s.readDurable(ctx, from, sure)
}

// readDurable returns the links that describe objects [from, to), which were certainly durable. It creates a gap for each
// that is missing.
func (s *sealer) readDurable(ctx context.Context, from, to uint64) (links []link, _ error) {
	absent := func(ctx context.Context, n uint64) (link, error) {
		return s.place(ctx, n, fragment.KindGap, fmt.Sprintf("objects are there that start only when %d is durable", n))
	}
	err := readSure(ctx, s.store, s.Chain, from, to, absent, func(l link) { links = append(links, l) })
	return links, err
}

func (s *sealer) takeAll(links []link) error {
	for _, l := range links {
		if err := s.take(l); err != nil {
			return err
		}
	}
	return nil
}

// take processes the object at the next position.
func (s *sealer) take(l link) error {
	if err := s.check(l); err != nil {
		return err
	}
	s.found.add(l)
	s.previous = l
	return nil
}

func (s *sealer) check(l link) error {
	key := fragment.ChainKey(s.Chain.Epoch, l.n)
	switch {
	case l.damage != nil:
		s.Logger.Error("chain object is lost", "object", key, "err", l.damage)
	case s.Check != nil:
		return s.Check(key, l.head)
	}
	return nil
}

// walk goes on object by object, and returns the number of the seal.
func (s *sealer) walk(ctx context.Context) (uint64, error) {
	start := s.found.next()
	for {
		// A writer that still runs can add objects faster than they are read one by one. The object
		// after a lost one describes it, and must not be skipped.
		behind := s.found.next() >= start+fragment.SumEvery || s.List && s.long
		if behind && !s.previous.lost() {
			s.forgetAhead()
			if err := s.skipDurable(ctx); err != nil {
				return 0, err
			}
			start = s.found.next()
		}
		n := s.found.next()
		l, ok, err := s.look(ctx, n)
		if err != nil {
			return 0, err
		}
		if !ok {
			if l, err = s.fillHole(ctx, n); err != nil {
				return 0, err
			}
		}
		if l.damage == nil && l.head.Kind == fragment.KindSeal {
			return n, s.check(l)
		}
		if err := s.take(l); err != nil {
			return 0, err
		}
	}
}

// look returns object n, from the read-ahead if it is there. Otherwise it reads n and the following objects, including
// any that were missing earlier. It reports a hole only together with a read of the 2W objects after it.
func (s *sealer) look(ctx context.Context, n uint64) (link, bool, error) {
	if _, ok := s.ahead[n]; !ok && n != s.hole {
		if err := s.readAhead(ctx, n, 0); err != nil {
			return link{}, false, err
		}
	}
	l, ok := s.ahead[n]
	delete(s.ahead, n)
	return l, ok, nil
}

func (s *sealer) forgetAhead() {
	clear(s.ahead)
	s.hole = 0
	s.long = false
}

// readAhead reads the objects from n on, enough to judge a hole that lies up to within objects after n.
func (s *sealer) readAhead(ctx context.Context, n, within uint64) error {
	type result struct {
		link
		there bool
	}
	all, err := each(ctx, numbers(n, n+within+2*s.Chain.Window+1), func(ctx context.Context, n uint64) (result, error) {
		l, err := readLink(ctx, s.store, s.Chain, n)
		if errors.Is(err, fs.ErrNotExist) {
			return result{}, nil
		}
		return result{l, err == nil}, err
	})
	if err != nil {
		return err
	}
	s.forgetAhead()
	for i, r := range all {
		if r.there {
			s.ahead[r.n] = r.link
		} else if s.hole == 0 && uint64(i) <= within {
			s.hole = n + uint64(i)
		}
	}
	s.long = within > 0 && all[len(all)-1].there
	return nil
}

// fillHole tries to create a gap at n if that position was once durable, and otherwise the seal. It returns the object
// at n, which another node may have created first.
func (s *sealer) fillHole(ctx context.Context, n uint64) (link, error) {
	kind, why := fragment.KindSeal, s.wasDurable(n)
	if why != "" {
		kind = fragment.KindGap
	} else if s.Tail != nil {
		return s.fillJournalHole(ctx, n)
	}
	return s.place(ctx, n, kind, why)
}

// place tries to create a seal or a gap at n, and returns the object that is there afterwards. why is the reason for a
// gap. It is safe for concurrent use.
func (s *sealer) place(ctx context.Context, n uint64, kind fragment.Kind, why string) (link, error) {
	key := fragment.ChainKey(s.Chain.Epoch, n)
	if kind == fragment.KindGap {
		if s.Fresh != nil {
			if err := s.Fresh(ctx); err != nil {
				return link{}, err
			}
		}
		s.Logger.Error("fragment is missing that was durable once", "object", key, "because", why)
	}
	return s.create(ctx, fragment.Encode(s.head(n, kind), &fragment.Directory{Seal: &fragment.Seal{Node: s.Sealer.Node, Boot: s.Sealer.Boot}}))
}

// head returns the head for an object that this sealer creates.
func (s *sealer) head(n uint64, kind fragment.Kind) fragment.Head {
	return fragment.Head{
		Kind: kind, Epoch: s.Chain.Epoch, N: n, Nonce: s.Sealer.Nonce, Cluster: s.Chain.Cluster,
		Incarnation: s.Sealer.Incarnation, Applied: s.Applied, Time: now(),
	}
}

// create tries to create an object of the chain, and returns the object that has its key afterwards.
func (s *sealer) create(ctx context.Context, o fragment.Object) (link, error) {
	n, kind := o.Head.N, o.Head.Kind
	err := s.store.Create(ctx, fragment.ChainKey(s.Chain.Epoch, n), o.Parts...)
	switch {
	case err == nil:
		return link{n: n, head: o.Head, directory: o.Directory}, nil
	case !errors.Is(err, fs.ErrExist):
		return link{}, fmt.Errorf("create %s: %w", kind, err)
	}
	return readLink(ctx, s.store, s.Chain, n)
}

// wasDurable returns the evidence that the hole at n was once a fragment, or "" if there is none. It uses the objects
// that readAhead found after the hole.
func (s *sealer) wasDurable(n uint64) string {
	if s.Durable >= n {
		return fmt.Sprintf("its writer reported %d as durable", s.Durable)
	}
	for m := n + 1; m <= n+2*s.Chain.Window; m++ {
		l, ok := s.ahead[m]
		switch {
		case !ok, s.placedAhead(n, l):
		case m >= n+s.Chain.Window:
			return fmt.Sprintf("object %d is there, which starts only when it is durable", m)
		case l.damage != nil:
		case l.head.Kind != fragment.KindFragment:
			return fmt.Sprintf("there is a %s at %d", l.head.Kind, m)
		case l.head.Durable >= n:
			return fmt.Sprintf("object %d says that all up to %d were durable", m, l.head.Durable)
		}
	}
	return ""
}

// finish writes the index object.
func (s *sealer) finish(ctx context.Context, at uint64) (Sealed, error) {
	s.found.skipUnaccounted()
	x := s.found.index(at)
	ref, stored, err := writeIndex(ctx, s.store, s.Chain, x, s.states)
	if err != nil {
		return Sealed{}, fmt.Errorf("seal chain %d: %w", uint64(s.Chain.Epoch), err)
	}
	if s.Cache != nil {
		s.Cache.putIndex(cacheKey{index: ref.Key}, stored, int(ref.Size))
	}
	return Sealed{At: at, Index: ref, Content: x, Lost: s.found.lost}, nil
}
