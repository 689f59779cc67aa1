package keycompact

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// The result is exact, so one run writes each key once however small the map is.
func TestMoreKeysThanTheMapHolds(t *testing.T) {
	const slots, entries = 512, 10_000
	rnd := rand.New(rand.NewPCG(1, 2))
	var keys [][]byte
	last := map[string]int{}
	for n := range entries {
		keys = append(keys, fmt.Append(nil, rnd.IntN(10*slots)))
		last[string(keys[n])] = n
	}
	// The last size is nearly enough: it takes one scan in vain, and one for each half of the hashes.
	for room, scansMax := range map[int64]int{0: 40, entries * slotBytes: 1, entries * slotBytes * 2 / 3: 3} {
		dir, scans := t.TempDir(), 0
		replaced, err := findReplaced(t.Context(), entries, slots, func() (string, int64) { return dir, room }, func(f func(uint64, []byte) error) error {
			scans++
			for n, key := range keys {
				if err := f(uint64(n), key); err != nil {
					return err
				}
			}
			return nil
		})
		require.NoError(t, err)
		for n, key := range keys {
			require.Equal(t, last[string(key)] != n, replaced.has(uint64(n)))
		}
		require.True(t, scansMax/4 < scans && scans <= scansMax, "%d scans with %d bytes", scans, room)
		files, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Empty(t, files)
	}
}

func TestKeyMapComparesTheWholeHash(t *testing.T) {
	m := &keyMap{slots: make([]slot, slotsMin), width: math.MaxUint64, replaced: make(bitmap, 1)}
	const lo = math.MaxUint64 // all belong into the last slot, so the search wraps around
	for n, s := range []slot{{hi: 1, lo: lo}, {hi: 2, lo: lo}, {hi: 1, lo: lo - 1}, {hi: 2, lo: lo}, {hi: 2, lo: lo}} {
		s.after = uint64(n) + 1
		require.NoError(t, m.put(s))
	}
	require.Equal(t, bitmap{1<<1 | 1<<3}, m.replaced)
}

func TestFullKeyMapTakesOnlyKnownKeys(t *testing.T) {
	m := &keyMap{slots: make([]slot, 16), width: math.MaxUint64, replaced: make(bitmap, 1)}
	for n := range uint64(12) {
		require.NoError(t, m.put(slot{hi: n, after: n + 1}))
	}
	require.ErrorIs(t, m.put(slot{hi: 12, after: 13}), errFull)
	require.NoError(t, m.put(slot{hi: 5, after: 14}))
	require.Equal(t, bitmap{1 << 5}, m.replaced)
}

func TestKeyMapIgnoresHashesOutsideItsRange(t *testing.T) {
	m := &keyMap{slots: make([]slot, slotsMin), from: 10, width: 9, replaced: make(bitmap, 1)}
	for n, hi := range []uint64{9, 10, 19, 20, 9, 10, 19, 20} {
		require.NoError(t, m.put(slot{hi: hi, after: uint64(n) + 1}))
	}
	require.Equal(t, bitmap{1<<1 | 1<<2}, m.replaced)
}

func TestSpillFindsKeysOfEarlierSections(t *testing.T) {
	dir := t.TempDir()
	file := &spill{scratch: func() (string, int64) { return dir, 6 * slotBytes }}
	defer func() { require.NoError(t, file.close()) }()
	m := &keyMap{slots: make([]slot, slotsMin), width: math.MaxUint64, replaced: make(bitmap, 1)}
	a, b, c := slot{hi: 1, lo: 1}, slot{hi: 2, lo: 1}, slot{hi: 2, lo: 2} // b shares half a hash with each
	var entries uint64
	addSection := func(keys ...slot) error {
		for _, s := range keys {
			entries++
			s.after = entries
			require.NoError(t, m.put(s))
		}
		return file.add(m)
	}
	require.NoError(t, addSection(c, a, b))
	require.NoError(t, addSection(a))
	require.NoError(t, addSection(a, c))
	require.ErrorIs(t, addSection(b), errFull, "the file has room for six")

	require.NoError(t, file.merge(t.Context(), m.replaced))
	require.Equal(t, bitmap{1<<0 | 1<<1 | 1<<3}, m.replaced)
}

// A partial result would remove too little, and must not be taken for the whole.
func TestFindReplacedFails(t *testing.T) {
	const entries = 4 * slotsMin
	find := func(ctx context.Context, dir string, keys uint64, end error) error {
		scratch := func() (string, int64) { return dir, math.MaxInt64 }
		_, err := findReplaced(ctx, entries, slotsMin, scratch, func(f func(uint64, []byte) error) error {
			for n := range keys {
				if err := f(n, fmt.Append(nil, n)); err != nil {
					return err
				}
			}
			return end
		})
		return err
	}
	dir := t.TempDir()
	require.NoError(t, find(t.Context(), dir, entries, nil))
	require.ErrorContains(t, find(t.Context(), dir, entries+1, nil), "more than the 64 entries")
	require.ErrorIs(t, find(t.Context(), filepath.Join(dir, "missing"), entries, nil), fs.ErrNotExist)

	unreadable := errors.New("unreadable")
	require.ErrorIs(t, find(t.Context(), dir, entries, unreadable), unreadable)

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, find(canceled, dir, entries, nil), context.Canceled)
}
