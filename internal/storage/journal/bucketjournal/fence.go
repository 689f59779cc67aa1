package bucketjournal

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"math"
	"slices"

	"github.com/wpd-io/wpd/internal/storage/blobcore"
	"github.com/wpd-io/wpd/internal/storage/journal"
)

// top is the highest slot of a listing whose header is intact.
type top struct {
	slot   uint64 // 0: there is none
	header header
	damage error // of a higher slot
}

// findTop lists the slots, and reads the header of the highest.
func (c chainSlots) findTop(ctx context.Context) (top, error) {
	slots, err := c.list(ctx)
	if err != nil {
		return top{}, err
	}
	var damage error
	for _, n := range slices.Backward(slots) {
		h, err := c.header(ctx, n)
		if errors.Is(err, journal.ErrDamaged) {
			damage = cmp.Or(damage, err)
			continue
		}
		return top{slot: n, header: h, damage: damage}, err
	}
	return top{header: header{keep: 1, first: 1}, damage: damage}, nil
}

// fence ends the journal, and returns the slot of its fence. All sealers meet at the same one.
func (c chainSlots) fence(ctx context.Context) (_ top, end uint64, _ error) {
	if err := c.createFlag(ctx, c.stopKey()); err != nil {
		return top{}, 0, err
	}
	for {
		t, err := c.findTop(ctx)
		if err != nil {
			return top{}, 0, err
		}
		end, overtaken, err := c.createFence(ctx, t)
		if !overtaken {
			return t, end, err
		}
		journal.ReportProgress(ctx)
	}
}

// createFence creates a fence in the first free slot, or finds it. It gives up if the writer has
// passed t, because a new listing catches up faster.
func (c chainSlots) createFence(ctx context.Context, t top) (end uint64, overtaken bool, _ error) {
	for n := t.header.done + 1; ; n++ {
		if n == t.slot && t.header.fence {
			return n, false, nil
		}
		if n == t.slot {
			continue
		}
		key := c.key(n)
		fence := t.header
		fence.fence = true
		fence.done = n - 1
		err := c.store.Create(ctx, key, encodeSlot(key, fence, nil)...)
		exists, taken := errors.AsType[*blobcore.ExistsError](err)
		if !taken {
			return n, false, err
		}
		switch h, err := decodeHeader(key, exists.Head); {
		case errors.Is(err, journal.ErrDamaged): // the read of the records reports it
		case err != nil || h.fence:
			return n, false, err
		case n > t.slot:
			return 0, true, nil
		}
	}
}

// storedSlot is a slot as it was read.
type storedSlot struct {
	header  header
	records []journal.Record
	damage  error
}

// read returns the records in the slots from t's keep up to end, which it excludes.
func (c chainSlots) read(ctx context.Context, t top, end uint64) (journal.Held, error) {
	from := t.header.keep
	stored := make([]storedSlot, end-from)
	err := eachSlot(ctx, slotRange(from, end), func(ctx context.Context, n uint64) error {
		defer journal.ReportProgress(ctx)
		s := &stored[n-from]
		b, _, err := c.store.ReadRange(ctx, c.key(n), 0, math.MaxInt64)
		if err == nil {
			s.header, s.records, err = decodeSlot(c.key(n), b)
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			s.damage = damaged("%s is missing", c.key(n))
		case errors.Is(err, journal.ErrDamaged):
			s.damage = err
		default:
			return err
		}
		return nil
	})
	if err != nil {
		return journal.Held{}, err
	}
	held, damage := join(t.header, stored)
	if damage == nil && held.Last == 0 {
		// A chain takes no log before its first record is committed, and a writer keeps its newest slot.
		// So the slots may have been deleted, and this answer cannot stand for a majority.
		damage = damaged("it has no record of the chain below %s", c.prefix())
	}
	return withDamage(held, cmp.Or(t.damage, damage)), nil
}

// join returns the records of consecutive slots that are not uploaded, up to the first damage.
func join(top header, slots []storedSlot) (journal.Held, error) {
	held := journal.Held{Intact: true, Uploaded: top.uploaded}
	first := top.first
	for _, s := range slots {
		held.Uploaded = max(held.Uploaded, s.header.uploaded)
		first = max(first, s.header.first)
	}
	held.Last = first - 1
	for _, s := range slots {
		if s.damage != nil {
			return held, s.damage
		}
		for _, r := range s.records {
			if r.Seq < first {
				continue
			}
			if r.Seq != held.Last+1 {
				return held, damaged("record %d follows record %d", r.Seq, held.Last)
			}
			held.Records = append(held.Records, r)
			held.Last = r.Seq
		}
	}
	return held, nil
}

// withDamage marks an answer as not intact, unless damage is nil.
func withDamage(held journal.Held, damage error) journal.Held {
	if damage != nil {
		held.Intact = false
		held.Damage = damage.Error()
	}
	return held
}
