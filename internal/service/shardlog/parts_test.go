package shardlog

import (
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// golden returns stored parts, which must decode for ever.
func golden(t testing.TB) (parts [][]byte) {
	file, err := os.ReadFile("testdata/parts.hex")
	require.NoError(t, err)
	for line := range strings.Lines(string(file)) {
		b, err := hex.DecodeString(strings.Join(strings.Fields(line), ""))
		require.NoError(t, err)
		parts = append(parts, b)
	}
	return parts
}

func TestGoldenParts(t *testing.T) {
	newWorld(t, 3)
	entry := []byte{1, 2, 3, 4, 5}
	require.Equal(t, golden(t), split(entry, 5, 300))
	var a assembly
	for i, stored := range golden(t) {
		p, err := decodePart(stored)
		require.NoError(t, err)
		require.Equal(t, i == 1, a.add(300+fragment.LSN(i), p))
	}
	require.Equal(t, entry, a.data)
	for _, bad := range []string{"\x80", "\x80\x01\x00", "\x80\x01\x00\x00", "\x80\x01\x02\x02"} {
		_, err := decodePart([]byte(bad))
		require.Error(t, err, "%q", bad)
	}
}

func FuzzDecodePart(f *testing.F) {
	for _, stored := range golden(f) {
		f.Add(stored[1:])
	}
	f.Fuzz(func(t *testing.T, rest []byte) {
		if p, err := decodePart(append([]byte{partVersion}, rest...)); err == nil {
			again, err := decodePart(p.encode())
			require.NoError(t, err)
			require.Equal(t, p, again)
		}
	})
}

func TestEntryAboveTheLimit(t *testing.T) {
	w := newWorld(t, PartBytes)
	sh, large := w.node(), strings.Repeat("b", fragment.EntryBytesMax)
	require.NoError(t, w.add(sh, "a"))
	require.NoError(t, w.add(sh, large))
	w.requireText("a"+large, sh)
}

// Each write first fails at each of its parts. Two nodes take turns, and the log is trimmed to every snapshot.
func TestEntryCountsWithItsLastPart(t *testing.T) {
	w := newWorld(t, 16)
	nodes := []*Shard{w.node(), w.node()}
	want, failures := "", 0
	for round := range 3 * deltasMin {
		more := fmt.Sprint(round, strings.Repeat(".", round%20))
		writer := nodes[round%2]
		complete := w.tail()
		for parts := fragment.LSN(0); ; parts++ {
			w.refused = w.tail() + parts
			err := w.add(writer, more)
			if err == nil {
				break
			}
			require.ErrorContains(t, err, errRefused.Error())
			failures++
			w.requireText(want, nodes[round%3%2])
			got := w.load(w.node())
			require.Equal(t, complete, got.CompleteTail())
		}
		want += more
		w.requireText(want, nodes...)
		got := w.load(writer)
		w.first = got.Base()
	}
	require.Greater(t, failures, 6*deltasMin)
	require.Greater(t, w.first, fragment.LSN(deltasMin), "a later snapshot was stored")
}

func TestNodeReadsAnEntryWhileItIsStored(t *testing.T) {
	w := newWorld(t, 16)
	writer, reader := w.node(), w.node()
	long := strings.Repeat("b", 100)
	require.NoError(t, w.add(writer, "a"))
	require.NoError(t, w.add(writer, long))
	all := w.batches
	for n := 1; n < len(all); n++ {
		w.batches = all[:n]
		w.requireText("a", reader)
	}
	w.batches = all
	w.requireText("a"+long, reader)
}

func TestLostPartLosesOnlyItsEntry(t *testing.T) {
	for lost := fragment.LSN(2); lost <= 4; lost++ {
		inWorld(t, func(t *testing.T, w *world) {
			PartBytes = 16
			w.move("a")
			writer := w.node()
			for _, more := range []string{"a", strings.Repeat("b", 40), strings.Repeat("c", 40)} {
				require.NoError(t, w.add(writer, more))
			}
			require.EqualValues(t, 8, w.tail())
			w.lose(lost)
			want := "a" + strings.Repeat("c", 40)
			w.requireText(want)

			// The snapshot that follows a loss has no base until its last part.
			w.refused = w.tail() + 1
			require.ErrorContains(t, w.add(w.node(), "d"), errRefused.Error())
			w.requireText(want)
			w.refused = 0
			require.NoError(t, w.add(w.node(), "d"))
			w.requireText(want + "d")
		})
	}
}

// The first entry after a recovery has the whole table, and is no snapshot that is due.
func TestLoadedTableDropsDeletedLogs(t *testing.T) {
	w := newWorld(t, PartBytes)
	require.NoError(t, w.add(w.node(), "a"))
	got := w.load(w.node())
	require.False(t, got.SnapshotDue())
	require.Equal(t, 1, got.drops)
}
