package bucketjournal

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/segment/journal"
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
			c.progress.Report()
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
	var passed top // a slot that the writer has created since the last listing
	for {
		t, err := c.findTop(ctx)
		if err != nil {
			return top{}, 0, err
		}
		if passed.slot > t.slot { // the store's listings lag
			t = top{slot: passed.slot, header: passed.header, damage: t.damage}
		}
		end, passed, err = c.createFence(ctx, t)
		if passed.slot == 0 {
			return t, end, err
		}
		c.progress.Report()
	}
}

// createFence creates a fence in the first free slot, or finds it. If the writer has passed t, it returns
// the slot that shows so instead, because a new listing catches up faster.
func (c chainSlots) createFence(ctx context.Context, t top) (end uint64, passed top, _ error) {
	for n := t.header.done + 1; ; n++ {
		if n == t.slot && t.header.fence {
			return n, top{}, nil
		}
		if n == t.slot {
			continue
		}
		key := c.key(n)
		fence := t.header
		fence.fence = true
		fence.done = n - 1
		err := c.store.Create(ctx, key, encodeSlot(key, fence, nil)...)
		exists, taken := errors.AsType[*blobstore.ExistsError](err)
		if !taken {
			return n, top{}, err
		}
		switch h, err := decodeHeader(key, exists.Head); {
		case errors.Is(err, journal.ErrDamaged): // the read of the records reports it
			c.progress.Report()
		case err != nil || h.fence:
			return n, top{}, err
		case n > t.slot:
			return 0, top{slot: n, header: h}, nil
		}
	}
}

// readAtOnce is how many slots a sealer reads before it looks for damage. So the work is bounded by
// the slots that exist, whatever a header says.
const readAtOnce = 1024

// storedSlot is a slot as it was read.
type storedSlot struct {
	records []journal.Record
	damage  error
}

// read returns the records in the slots from t's keep up to end, which it excludes. Those after the
// first damage are only given to journal.WithLater.
func (c chainSlots) read(ctx context.Context, t top, end uint64) (journal.Held, error) {
	// No slot before the fence knows of a later upload than t does.
	held := journal.Held{Intact: true, Uploaded: t.header.uploaded, Last: t.header.first - 1}
	var damage error
	for from := t.header.keep; from < end && damage == nil; {
		to := from + min(end-from, readAtOnce)
		stored, err := c.readSlots(ctx, slotRange(from, to))
		if err != nil {
			return journal.Held{}, err
		}
		if damage = appendRecords(&held, t.header.first, stored); damage != nil {
			rest, err := c.readListed(ctx, to, end)
			if err != nil {
				return journal.Held{}, err
			}
			held = journal.WithLater(held, recordsAfter(held.Last, append(stored, rest...)))
		}
		from = to
	}
	if damage == nil && held.Last == 0 {
		// A chain takes no log before its first record is committed, and a writer keeps its newest slot.
		// So the slots may have been deleted, and this answer cannot stand for a majority.
		damage = damaged("it has no record of the chain below %s", c.prefix())
	}
	return withDamage(held, cmp.Or(t.damage, damage)), nil
}

// readListed reads those of the slots [from, to) that exist.
func (c chainSlots) readListed(ctx context.Context, from, to uint64) ([]storedSlot, error) {
	if from == to {
		return nil, nil
	}
	slots, err := c.list(ctx)
	if err != nil {
		return nil, err
	}
	return c.readSlots(ctx, slices.DeleteFunc(slots, func(n uint64) bool { return n < from || n >= to }))
}

// recordsAfter returns the records of the undamaged slots that come after record last.
func recordsAfter(last uint64, slots []storedSlot) (records []journal.Record) {
	for _, s := range slots {
		if s.damage == nil {
			records = append(records, s.records...)
		}
	}
	return slices.DeleteFunc(records, func(r journal.Record) bool { return r.Seq <= last })
}

// readSlots reads slots, whose numbers must ascend.
func (c chainSlots) readSlots(ctx context.Context, slots []uint64) ([]storedSlot, error) {
	stored := make([]storedSlot, len(slots))
	err := eachSlot(ctx, slots, func(ctx context.Context, n uint64) error {
		defer c.progress.Report()
		i, _ := slices.BinarySearch(slots, n)
		s := &stored[i]
		var err error
		s.records, err = c.readSlot(ctx, n)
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
	return stored, err
}

// readSlot returns the records of slot n. Errors: fs.ErrNotExist, journal.ErrDamaged.
func (c chainSlots) readSlot(ctx context.Context, n uint64) ([]journal.Record, error) {
	if records, ok := c.cache.get(n); ok {
		return records, nil
	}
	key := c.key(n)
	b, _, err := c.store.ReadRange(ctx, key, 0, blobstore.ObjectBytesMax)
	if err != nil {
		return nil, err
	}
	_, records, err := decodeSlot(key, b)
	if err != nil {
		return nil, err
	}
	c.cache.put(n, records)
	return records, nil
}

// appendRecords adds the records of consecutive slots from first on, up to the first damage, which it returns.
func appendRecords(held *journal.Held, first uint64, slots []storedSlot) error {
	for _, s := range slots {
		if s.damage != nil {
			return s.damage
		}
		for _, r := range s.records {
			if r.Seq < first {
				continue
			}
			if r.Seq != held.Last+1 {
				return damaged("record %d follows record %d", r.Seq, held.Last)
			}
			held.Records = append(held.Records, r)
			held.Last = r.Seq
		}
	}
	return nil
}

// withDamage marks an answer as not intact, unless damage is nil.
func withDamage(held journal.Held, damage error) journal.Held {
	if damage != nil {
		held.Intact = false
		held.Damage = damage.Error()
	}
	return held
}
