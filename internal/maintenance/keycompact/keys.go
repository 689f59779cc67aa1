package keycompact

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"math/bits"
)

const (
	slotBytes = 24
	slotsMin  = 16
)

// bitmap is a set of entries, by their number in a run's input.
type bitmap []uint64

func (b bitmap) add(n uint64) { b[n/64] |= 1 << (n % 64) }

func (b bitmap) has(n uint64) bool { return n/64 < uint64(len(b)) && b[n/64]>>(n%64)&1 != 0 }

func (b bitmap) hasAll(from, count uint64) bool {
	for n := range count {
		if !b.has(from + n) {
			return false
		}
	}
	return true
}

// slot stands for a key by 128 bits of hash. The seeds are random and never leave the run, so a
// producer cannot aim at a collision, and the scratch file tells nothing of an encrypted log's keys.
type slot struct {
	hi, lo uint64
	after  uint64 // the number of its entry plus 1; 0: the slot is free
}

// keyMap has the last entry of each key whose hi is in [from, from+width].
type keyMap struct {
	slots       []slot
	used        int
	from, width uint64
	replaced    bitmap
}

var errFull = errors.New("the key map is full")

func (m *keyMap) put(s slot) error {
	if s.hi-m.from > m.width {
		return nil
	}
	for i, _ := bits.Mul64(s.lo, uint64(len(m.slots))); ; i++ {
		if i == uint64(len(m.slots)) {
			i = 0
		}
		switch at := &m.slots[i]; {
		case at.after == 0 && m.used >= len(m.slots)*3/4:
			return errFull
		case at.after == 0:
			*at = s
			m.used++
			return nil
		case at.hi == s.hi && at.lo == s.lo:
			m.replaced.add(at.after - 1)
			at.after = s.after
			return nil
		}
	}
}

// findReplaced returns the entries that a later one with the same key follows. scan gives the keys in order,
// with numbers below entries. Keys that do not fit into the map are sorted in a scratch file. If they do not
// fit there either, it scans once for each range of hashes that does.
func findReplaced(ctx context.Context, entries, slots uint64, scratch func() (string, int64), scan func(func(n uint64, key []byte) error) error) (bitmap, error) {
	hi, lo := maphash.MakeSeed(), maphash.MakeSeed()
	hashes := func(f func(slot) error) error {
		return scan(func(n uint64, key []byte) error {
			if n >= entries {
				return fmt.Errorf("the log has more than the %d entries that its metadata allow", entries)
			}
			return f(slot{maphash.Bytes(hi, key), maphash.Bytes(lo, key), n + 1})
		})
	}
	m := &keyMap{slots: make([]slot, slots), width: math.MaxUint64, replaced: make(bitmap, entries/64+1)}
	for {
		switch err := m.markRange(ctx, &spill{scratch: scratch}, hashes); {
		case err == errFull: // what it has marked is still true
			m.width /= 2
		case err != nil || m.from+m.width == math.MaxUint64:
			return m.replaced, err
		default:
			m.from += m.width + 1
		}
		m.reset()
	}
}

// markRange marks the replaced entries of the map's range, and closes file. Errors: errFull.
func (m *keyMap) markRange(ctx context.Context, file *spill, hashes func(func(slot) error) error) (err error) {
	defer func() {
		if failed := file.close(); failed != nil {
			err = errors.Join(err, failed)
		}
	}()
	err = hashes(func(s slot) error {
		if err := m.put(s); err != errFull {
			return err
		}
		if err := file.add(m); err != nil {
			return err
		}
		return m.put(s)
	})
	if err != nil || len(file.ends) == 0 {
		return err
	}
	if err := file.add(m); err != nil {
		return err
	}
	return file.merge(ctx, m.replaced)
}

func (m *keyMap) reset() {
	clear(m.slots)
	m.used = 0
}
