package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// fenceEvery is after how many stored objects a run checks that no later one has begun.
const fenceEvery = 256

// loaded is an object as it was read.
type loaded struct {
	chainmeta.Object
	bytes     []byte              // nil: it is missing
	head      fragment.Head       // zero if the object is not what its key says
	directory *fragment.Directory // nil if it cannot be decoded
	damage    error
	stored    bool // it was read from the target
	replace   bool // the target holds a damaged version
}

func read(ctx context.Context, store segment.Store, key string) ([]byte, error) {
	b, _, err := store.ReadRange(ctx, key, 0, fragment.ObjectBytesMax)
	if err != nil {
		return nil, errs.Object("read", key, err)
	}
	return b, nil
}

// readAs reads an object and decodes it, with the second read of checked.Twice.
func readAs[T any](ctx context.Context, store segment.Store, key string, decode func(key string, b []byte) (T, error)) (T, error) {
	return checked.Twice(func() (none T, _ error) {
		b, err := read(ctx, store, key)
		if err != nil {
			return none, err
		}
		return decode(key, b)
	})
}

// readChecked is readAs for a caller that needs the bytes. It returns damaged ones with the error.
func readChecked(ctx context.Context, store segment.Store, key string, check func(key string, b []byte) error) ([]byte, error) {
	return readAs(ctx, store, key, func(key string, b []byte) ([]byte, error) { return b, check(key, b) })
}

// need has a worker copy an object, unless the target holds it. mayBeGap says that the source may have a gap in its
// place, whatever the target has.
func (p *pass) need(ctx context.Context, have *inventory, o chainmeta.Object, mayBeGap bool) error {
	listed := have.has(o.ID)
	trusted := listed && (!p.Recheck || p.intact.has(o))
	if trusted && !mayBeGap {
		return nil
	}
	return p.spawn(ctx, o.Size, func() error {
		if mayBeGap && (listed || p.suspect[o.Key()]) {
			switch l, err := p.load(ctx, p.Source, o); {
			case err != nil:
				return err
			case l.damage == nil && l.head.Kind == fragment.KindGap:
				l.replace = true
				return p.keep(ctx, l)
			case trusted:
				return nil
			}
		}
		return p.copyObject(ctx, o, listed || p.suspect[o.Key()])
	})
}

// copyObject copies an object from the source. If the target may have a version, it reads that first.
func (p *pass) copyObject(ctx context.Context, o chainmeta.Object, mayBeThere bool) (err error) {
	var there loaded
	if mayBeThere {
		if there, err = p.load(ctx, p.Target, o); err != nil {
			return err
		}
		if there.damage == nil {
			p.noteIntact(o)
			return p.unmark(ctx, o.Key())
		}
	}
	l, err := p.load(ctx, p.Source, o)
	if err != nil {
		return err
	}
	l.replace = mayBeThere
	if mayBeThere && l.damage != nil && !o.Optional && p.hasAllOf(l, there) {
		if err := p.Target.Delete(ctx, o.Key()); err != nil {
			return err
		}
	}
	return p.keep(ctx, l)
}

// hasAllOf reports whether one damaged version of an object may take the place of another.
func (p *pass) hasAllOf(l, other loaded) bool {
	if len(l.bytes) == 0 || bytes.Equal(l.bytes, other.bytes) {
		return false
	}
	onlyOtherHas := func(r chainmeta.Row) bool { return other.checkRow(r) == nil && l.checkRow(r) != nil }
	// A damaged slice may have intact batches, which only an operator can give up.
	return len(other.bytes) == 0 || fsm.ObjectLossAccepted(p.state, l.Key()) && !slices.ContainsFunc(l.Rows, onlyOtherHas)
}

// noteIntact keeps a later pass from reading an object again.
func (p *pass) noteIntact(o chainmeta.Object) {
	if p.Recheck {
		p.intact.add(o)
	}
}

func (p *pass) load(ctx context.Context, store segment.Store, o chainmeta.Object) (loaded, error) {
	return load(ctx, store, p.state.Cluster().ID, o)
}

// load reads an object, and checks it against its key and the rows of its index. Damage is not an error.
func load(ctx context.Context, store segment.Store, cluster fragment.ClusterID, o chainmeta.Object) (loaded, error) {
	name := checked.At(cluster, o.Epoch, o.ID)
	name.Kinds = o.Kinds
	found, err := checked.Read(ctx, store, name, checked.Whole)
	l := loaded{Object: o, bytes: found.Data, directory: found.Directory}
	if checked.VerdictOf(err) != checked.Misplaced {
		l.head = found.Head
	}
	if err == nil {
		err = l.checkRows()
	}
	if errs.Damaged(err) {
		l.damage = err
		return l, nil
	}
	return l, err
}

// checkRows verifies that the object holds the slices that its index lists.
func (l *loaded) checkRows() error {
	for _, r := range l.Rows {
		if r.Lost {
			continue
		}
		if err := l.checkRow(r); err != nil {
			return err
		}
	}
	return nil
}

func (l *loaded) checkRow(r chainmeta.Row) error {
	rest := l.bytes[min(int(r.Offset), len(l.bytes)):]
	_, err := fragment.ReadRow(r.Log, r.Attachment, l.Epoch, r.Row, rest[:min(int(r.Length), len(rest))])
	return err
}

// keep stores an object that was read from the source.
func (p *pass) keep(ctx context.Context, l loaded) error {
	// A slow sealer may have put a false gap into a collected key.
	if l.head.Kind == fragment.KindGap {
		if err := p.checkFresh(ctx); err != nil {
			return err
		}
	}
	switch {
	case l.damage == nil && l.head.Kind == fragment.KindGap:
		return p.keepGap(ctx, l)
	case l.damage == nil:
		if err := p.store(ctx, l.Key(), l.bytes, l.replace || p.suspect[l.Key()]); err != nil {
			return err
		}
		p.noteIntact(l.Object)
		return nil
	case l.Optional:
		return nil
	}
	rows := l.Rows
	if rows == nil && l.directory != nil {
		for _, s := range l.directory.Slices {
			rows = append(rows, chainmeta.Row{Log: s.Log, Attachment: s.Attachment, Row: fragment.Row{
				Offset: s.Offset, Length: s.Length, First: s.First, Count: uint64(s.End() - s.First), TimeMin: s.TimeMin, TimeMax: s.TimeMax,
			}})
		}
	}
	rows = slices.DeleteFunc(slices.Clone(rows), func(r chainmeta.Row) bool { return l.checkRow(r) == nil })
	affected, someAccepted := keptRanges(p.state, l.Epoch, rows...)
	if someAccepted && len(affected) == 0 {
		return p.keepRemains(ctx, l.Key(), l.bytes)
	}
	switch unneeded, err := p.isUnneeded(ctx, l.Object); {
	case err != nil:
		return err
	case unneeded:
		return p.keepRemains(ctx, l.Key(), l.bytes)
	}
	p.noteLost(l.Epoch, rows...)
	return p.salvage(ctx, l.Key(), l.bytes, l.damage, affected)
}

// keepGap reports a gap, and stores it. It takes the place of the lost fragment only when that loss is accepted.
// An accepted loss of journals does not give up a fragment that was in the bucket.
func (p *pass) keepGap(ctx context.Context, l loaded) error {
	affected, someAccepted := keptRanges(p.state, l.Epoch, l.Rows...)
	chain, known := p.state.Chain(l.Epoch)
	forJournals := known && chain.LossAccepted && l.ID.N+1 == chain.Seal.At
	accepted := len(affected) == 0 && (someAccepted || forJournals || fsm.ObjectLossAccepted(p.state, l.Key()))
	if p.ofCluster && !accepted && !l.Optional {
		p.addDamage(Damage{Object: l.Key(), Reason: reasonGap, Ranges: append([]Range{}, affected...)})
	}
	if !l.replace && !p.suspect[l.Key()] {
		return p.store(ctx, l.Key(), l.bytes, false)
	}
	there, err := checked.Read(ctx, p.Target, checked.At(p.state.Cluster().ID, l.Epoch, l.ID), checked.Whole)
	switch {
	case checked.VerdictOf(err) == checked.Unanswered:
		return err
	case bytes.Equal(there.Data, l.bytes):
		return p.unmark(ctx, l.Key())
	case len(there.Data) > 0 && !accepted:
		return nil
	}
	if forJournals && err == nil && there.Head.Kind == fragment.KindFragment {
		p.Logger.Warn("the copy keeps a fragment that the cluster has lost together with its journals", "object", l.Key())
		return nil
	}
	return p.store(ctx, l.Key(), l.bytes, true)
}

// salvage reports an object of the source as damaged, unless collection explains it or its loss is accepted.
func (p *pass) salvage(ctx context.Context, key string, left []byte, damage error, affected []Range) error {
	if err := p.keepRemains(ctx, key, left); err != nil {
		return err
	}
	reason := damage.Error()
	if errors.Is(damage, fs.ErrNotExist) && !errors.Is(damage, fragment.ErrCorrupt) {
		reason = "it is missing"
	}
	if !fsm.ObjectLossAccepted(p.state, key) {
		p.addDamage(Damage{Object: key, Reason: reason, Ranges: append([]Range{}, affected...)})
	}
	return nil
}

// keepRemains marks a lost object, unless collection explains the loss. It then stores what is left, because
// readers can use the intact slices. It replaces nothing.
func (p *pass) keepRemains(ctx context.Context, key string, left []byte) error {
	if err := p.checkFresh(ctx); err != nil || left == nil && !p.ofCluster {
		return err
	}
	if err := p.mark(ctx, key); err != nil || left == nil {
		return err
	}
	if err := p.Target.Create(ctx, key, left); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("store what is left of %s: %w", key, err)
	}
	return nil
}

// store writes an intact object to the target, and reads it back. replace says that the
// target may hold a damaged version.
func (p *pass) store(ctx context.Context, key string, b []byte, replace bool) error {
	if replace {
		if err := p.Target.Delete(ctx, key); err != nil {
			return fmt.Errorf("delete the damaged %s from the target: %w", key, err)
		}
	}
	if err := p.Target.Create(ctx, key, b); err != nil {
		return fmt.Errorf("create %s in the target: %w", key, err)
	}
	differs := fmt.Errorf("%s has other bytes than were stored", key)
	_, err := readChecked(ctx, p.Target, key, func(_ string, back []byte) error {
		if !bytes.Equal(back, b) {
			return checked.Doubt(differs)
		}
		return nil
	})
	if errors.Is(err, differs) {
		// The next run takes an object that it finds for a checked one.
		err = errors.Join(err, p.Target.Delete(ctx, key))
	}
	if err != nil {
		return fmt.Errorf("read back from the target: %w", err)
	}
	if err := p.unmark(ctx, key); err != nil {
		return err
	}
	if p.count(1, uint64(len(b)), 0)%fenceEvery == 0 {
		return p.begun.checkNewest(ctx, p.Target)
	}
	return nil
}
