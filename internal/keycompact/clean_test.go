package keycompact

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/keycompact/base"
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

func TestMergedMarksNeverMakeTombstonesOlder(t *testing.T) {
	const n = 2 * marksMax
	x := tombstones{expired: func(fragment.Micros) bool { return false }}
	for i := 1; i <= n; i++ {
		x.old = append(x.old, base.Mark{To: fragment.LSN(i + 1), Time: fragment.Micros(i)})
	}
	for lsn := fragment.LSN(1); lsn <= n; lsn++ {
		require.True(t, x.keep(lsn, false))
	}
	require.Len(t, x.marks, marksMax)
	for lsn := fragment.LSN(1); lsn <= n; lsn++ {
		if x.marks[0].To <= lsn {
			x.marks = x.marks[1:]
		}
		later := x.marks[0].Time - fragment.Micros(lsn)
		require.True(t, 0 <= later && later <= 4, "the tombstone at %d is %d later", lsn, later)
	}
}
