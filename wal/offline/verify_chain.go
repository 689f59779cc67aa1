package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
)

// chainCheck verifies one chain. It is the sink of a ledger.
type chainCheck struct {
	*verifier
	c       *chain
	g       *ledger
	sums    segment.SumCheck
	indexes *indexChecks
	parts   *partChecks    // see partChecks
	next    uint64         // the first object after the opening that is not verified yet
	opened  bool           // the opening is verified
	at      string         // key of the object being checked
	atEnd   bool           // the last object has been checked
	ends    []fragment.End // the ends that the next fragment must repeat
	endsOf  uint64         // the fragment that ends come from
	tail    error          // damage of the last object
	beyond  Problem        // the note on objects after the end
	seals   bool           // it was reported that an object after the seal proves the seal misplaced

	damagedRows map[uint64][]logRow // see noteDamagedRows
}

// chain verifies a chain.
func (v *verifier) chain(ctx context.Context, c *chain) error {
	cc := &chainCheck{verifier: v, c: c, next: 1, damagedRows: make(map[uint64][]logRow)}
	cc.g = newLedger(cc)
	for _, l := range v.Bucket.logs {
		for _, p := range l.places {
			if p.chain != c {
				continue
			}
			cc.g.stays[p.attachment] = &position{log: p.log, attachment: p.attachment, next: p.first, limit: p.limit}
		}
	}
	for !v.meta.retired(c.epoch) {
		err := cc.relist(ctx)
		if err == nil {
			err = cc.walk(ctx)
		}
		if !isStale(err) {
			return err
		}
		if err := v.loadMetadata(ctx); err != nil {
			return err
		}
		if v.meta.chains == nil {
			return fmt.Errorf("objects were collected meanwhile: %w", ErrNoCheckpoint)
		}
	}
	return nil
}

// relist lists the chain again if the metadata have changed since it was listed.
func (cc *chainCheck) relist(ctx context.Context) error {
	old := cc.c
	if old.listedBy == cc.meta.id {
		return nil
	}
	c, err := cc.listChain(ctx, old.epoch)
	if err != nil {
		return err
	}
	c.opening, c.nonce, cc.c = old.opening, old.nonce, c
	return cc.checkFresh(ctx)
}

// walk verifies the chain from cc.next on. Whatever a collection could explain passes the
// staleness check before it is reported or enters the ledger. So after checkpoint.ErrStale
// all that was found is still true, and a walk with newer metadata can go on from there.
func (cc *chainCheck) walk(ctx context.Context) error {
	c := cc.c
	cc.indexes, cc.beyond, c.sealed = newIndexChecks(cc), Problem{}, false
	if err := cc.cuts(ctx); err != nil {
		return err
	}
	o := cc.wholeObjects(ctx)
	o.Durable, o.From, o.Seal = c.durable(), cc.next, c.sealAt()
	for x, err := range segment.ScanChain(ctx, cc.store, cc.segment(c.epoch), c.listed, o) {
		if err == nil {
			err = cc.take(ctx, x)
		}
		if err != nil {
			return err
		}
	}
	return cc.finish(ctx)
}

// take verifies the object that a scan yields next.
func (cc *chainCheck) take(ctx context.Context, x *segment.Scanned) error {
	c := cc.c
	if x.N == 0 && cc.opened {
		c.end = cc.next
		return nil
	}
	if cc.unexpected(x) {
		if err := cc.checkFresh(ctx); err != nil {
			return err
		}
	}
	if !x.Beyond {
		if err := cc.indexes.begin(ctx, x.N); err != nil {
			return err
		}
	}
	if !isMissing(x.Damage) {
		cc.count(x.Size)
	}
	if x.Beyond {
		cc.stray(x, c.sealed)
		return nil
	}
	cc.opened, cc.tail, cc.at = cc.opened || x.N == 0, x.Damage, x.Key
	if c.sealed = c.isSeal(x) && x.N >= c.start; !c.sealed {
		cc.next = max(cc.next, x.N+1)
	}
	c.end = cc.next
	return cc.object(ctx, x)
}

// unexpected reports whether x could be what a collection has left.
func (cc *chainCheck) unexpected(x *segment.Scanned) bool {
	c := cc.c
	switch {
	case x.N == 0 || x.N == c.sealAt():
		return false // never collected
	case x.Beyond:
		return !c.sealed && cc.beyond.Objects == 0
	case isMissing(x.Damage) && x.N >= c.start && x.N <= c.durable():
		// If the listing lacked it too, the check after the listing covers it.
		return slices.ContainsFunc(c.listed.Runs, func(r segment.Run) bool { return r.From <= x.N && x.N < r.To })
	}
	return x.Damage != nil || x.Kind != fragment.KindFragment
}

// object checks one object of the chain.
func (cc *chainCheck) object(ctx context.Context, x *segment.Scanned) error {
	if err := cc.sums.Next(x); err != nil {
		cc.mismatch(x.Key, err.Error())
	}
	if cc.c.isSeal(x) {
		if x.Damage != nil {
			cc.problem(Problem{Kind: kindOf(x.Damage), Object: x.Key, Repair: repairOfSeal(x.Damage), Detail: reason(x.Damage)})
			return nil
		}
		if x.Kind != fragment.KindSeal {
			cc.problem(Problem{Kind: KindMismatch, Object: x.Key, Repair: RepairRecover, Detail: fmt.Sprintf(
				"is a %s, but the metadata know the chain's seal to be here", x.Kind)})
			return nil
		}
		return cc.written(ctx, x.Key, x.Directory.Seal.Node, x.Directory.Seal.Boot, x.Head.Nonce)
	}
	if x.Damage == nil && x.Kind == fragment.KindFragment {
		cc.fragment(x)
	}
	if err := enter(ctx, cc.store, cc.g, x); err != nil {
		return err
	}
	switch {
	case x.Damage != nil:
	case x.Kind == fragment.KindOpening:
		if err := cc.written(ctx, x.Key, x.Directory.Opening.Node, x.Directory.Opening.Boot, x.Head.Nonce); err != nil {
			return err
		}
	case x.Kind == fragment.KindGap:
		if err := cc.written(ctx, x.Key, x.Directory.Seal.Node, x.Directory.Seal.Boot, x.Head.Nonce); err != nil {
			return err
		}
	default:
		if r := x.Directory.Recovered; r != nil {
			if err := cc.written(ctx, x.Key, r.Node, r.Boot, x.Head.Nonce); err != nil {
				return err
			}
		}
		cc.checkStates(x)
	}
	cc.entries(x)
	cc.indexes.object(x)
	return nil
}

// repairOfSeal returns the repair of a seal that cannot be read. Its key does not tell it from a fragment.
func repairOfSeal(damage error) Repair {
	if isNewer(damage) {
		return ""
	}
	return RepairRecover
}

// fragment checks a fragment's header, and what it repeats of its predecessor.
func (cc *chainCheck) fragment(x *segment.Scanned) {
	h := x.Head
	switch o := cc.c.opening; {
	case h.Durable >= h.N:
		cc.mismatch(x.Key, fmt.Sprintf("says that objects up to %d were durable before it", h.Durable))
	case o != nil && h.N > h.Durable+uint64(o.Window):
		cc.mismatch(x.Key, fmt.Sprintf("was begun when objects up to %d were durable, the window is %d", h.Durable, o.Window))
	}
	recovered := x.Directory.Recovered != nil // by a sealer, which repeats nothing of the fragment before
	if !recovered && h.Nonce != cc.c.nonce {
		cc.mismatch(x.Key, fmt.Sprintf("has nonce %s, its chain was begun with %s: two boots wrote it", h.Nonce, cc.c.nonce))
	}
	if !recovered && (x.N == 1 || cc.ends != nil && cc.endsOf == x.N-1) && !slices.Equal(x.Directory.PrevEnds, cc.ends) {
		cc.mismatch(x.Key, "repeats other ends than the object before it has")
	}
	cc.ends, cc.endsOf = make([]fragment.End, 0, len(x.Directory.States)), x.N
	for _, s := range x.Directory.States {
		cc.ends = append(cc.ends, fragment.End{Log: s.Log, Attachment: s.Attachment, LSN: s.End})
	}
	if recovered {
		cc.ends = nil // the writer's next fragment repeats the ends of the writer's own version
	}
	for _, a := range x.Directory.Attached {
		st := cc.g.stays[a.Attachment]
		if l := cc.logs[a.Log]; l != nil && l.name != a.Name {
			cc.mismatch(x.Key, fmt.Sprintf("calls log %d %q, it is %q elsewhere", a.Log, a.Name, l.name))
		}
		if st != nil && (st.attached || st.log != a.Log) {
			cc.mismatch(x.Key, fmt.Sprintf("attaches log %d under attachment %d, which is taken", a.Log, a.Attachment))
		}
	}
}

// checkStates checks a fragment's states against its slices and the ledger. The fragment must be in the ledger already.
func (cc *chainCheck) checkStates(x *segment.Scanned) {
	states := x.Directory.States
	for _, s := range x.Directory.Slices {
		if _, ok := slices.BinarySearchFunc(states, s.Log, func(s fragment.LogState, id fragment.LogID) int { return cmp.Compare(s.Log, id) }); !ok {
			cc.mismatch(x.Key, fmt.Sprintf("has entries of log %d, but does not record its position", s.Log))
		}
		if st := cc.g.stays[s.Attachment]; st == nil || st.log != s.Log || !st.attached && len(cc.g.all) == 0 {
			cc.mismatch(x.Key, fmt.Sprintf("has entries of log %d under attachment %d, which is not its", s.Log, s.Attachment))
		}
	}
	for _, s := range states {
		if st := cc.g.stays[s.Attachment]; st != nil && st.log == s.Log && s.End != st.next {
			cc.mismatch(x.Key, fmt.Sprintf("says that log %d ends at LSN %d, its entries end at %d", s.Log, s.End, st.next))
		}
		if l := cc.logs[s.Log]; l != nil {
			l.noteImported(s)
		}
	}
}

// stray processes an object that is not part of the chain.
func (cc *chainCheck) stray(x *segment.Scanned, sealed bool) {
	if x.Damage != nil {
		if !errors.Is(x.Damage, fs.ErrNotExist) {
			cc.problem(Problem{Kind: kindOf(x.Damage), Object: x.Key, Detail: reason(x.Damage) + "; it is not part of the chain: nothing is lost"})
		}
		return
	}
	if cc.beyond.Objects++; cc.beyond.Objects == 1 {
		cc.beyond.Object = x.Key
		cc.beyond.Kind, cc.beyond.Detail = NotePending, "behind the first hole of a chain that is not sealed: not acknowledged, not read"
		if sealed {
			cc.beyond.Kind, cc.beyond.Detail = NoteOrphan, "behind the seal: not acknowledged, not read"
		}
	}
	o := cc.c.opening
	if sealed && !cc.seals && x.Kind == fragment.KindFragment &&
		(x.Head.Durable >= cc.c.end || o != nil && x.N >= cc.c.end+uint64(o.Window)) {
		cc.seals = true
		cc.mismatch(fragment.ChainKey(cc.c.epoch, cc.c.end), fmt.Sprintf(
			"a seal, but object %d behind it says that a fragment was durable here: the store lost it, and what it held was acknowledged", x.N))
	}
}

// finish makes the checks that are possible only at the end of the chain.
func (cc *chainCheck) finish(ctx context.Context) error {
	c := cc.c
	short := cc.r.findings()
	if err := cc.indexes.finish(ctx); err != nil {
		return err
	}
	switch known := c.knownDurable(); {
	case c.gone():
		cc.problem(Problem{Kind: KindMissing, Object: fragment.ChainPrefix(c.epoch), Detail: "the metadata know this chain, but the bucket has none of its objects"})
	case c.sealAt() == 0 && c.end <= known && known > 0:
		cc.mismatch(cc.at, fmt.Sprintf("the chain ends here, but the metadata know that objects up to %d were durable", known))
	}
	for _, a := range sorted(cc.g.stays) {
		if st := cc.g.stays[a]; st.limit != 0 {
			cc.g.advanceTo(st, st.limit, c.end)
		}
	}
	for _, l := range cc.g.all {
		if l.named {
			continue
		}
		if err := cc.objectLoss(ctx, l, cc.fragmentsOf(l)); err != nil {
			return err
		}
	}
	next := cc.successor(c)
	switch {
	case c.sealed:
		cc.r.Sealed++
	case next == nil:
		detail := fmt.Sprintf("is not sealed: it is in use, or its writer stopped without sealing it; objects so far: %d", c.end)
		if cc.journalsMayHaveMore(c) {
			detail += "; its journals may have acknowledged entries that the bucket lacks"
		}
		cc.r.note(Problem{Kind: NoteOpen, Object: fragment.ChainPrefix(c.epoch), Detail: detail})
	case cc.tail == nil && cc.r.findings() == short:
		// A node seals the chains of its earlier boots before it opens a new one.
		detail := fmt.Sprintf("the seal is missing, though %s continued with chain %d", c.opening.Node, uint64(next.epoch))
		if cc.journalsMayHaveMore(c) {
			detail += waitsForJournals
		}
		cc.problem(Problem{Kind: KindMissing, Object: cc.at, Repair: RepairRecover, Detail: detail})
	}
	if cc.beyond.Objects > 0 {
		cc.r.note(cc.beyond)
	}
	return nil
}
