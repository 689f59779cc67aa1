package shardlog

import (
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// keptGolden returns stored data, which must decode for ever.
func keptGolden(t testing.TB) []byte {
	text, err := os.ReadFile("testdata/prefix.hex")
	require.NoError(t, err)
	b, err := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
	require.NoError(t, err)
	return b
}

func TestGoldenPrefix(t *testing.T) {
	var k keptRecords
	require.Equal(t, "own", string(k.Wrap([]byte("own"), true)), "without the trash, entries stay as older releases read them")
	k.Seen = KeptMark{9, 1000}
	k.Put(KeptRecord{Item: KeptMark{5, 900}, Owner: "o", Positions: []KeptPosition{
		{Partition: 0, Name: "c", LSN: 300, Hold: true},
		{Partition: 1, Name: "g", LSN: 7, Metadata: "m", Token: "k", Retention: time.Second},
	}})
	k.Put(KeptRecord{Item: KeptMark{9, 1000}, Evicted: true, Restored: 12, Outcome: KeptOutcome{Restored: 3, Lowered: 2, Refused: 1, Lost: true}})
	require.Equal(t, keptGolden(t), k.Wrap([]byte("own"), false))
	k.Stored()
	require.Equal(t, "\x81\x09\xe8\x07\x00own", string(k.Wrap([]byte("own"), false)))
	require.Equal(t, keptGolden(t), k.Wrap([]byte("own"), true))

	prefix, own, err := unwrapKept(keptGolden(t))
	require.NoError(t, err)
	require.Equal(t, "own", string(own))
	var loaded keptRecords
	loaded.Put(KeptRecord{Item: KeptMark{2, 1}, Positions: []KeptPosition{{Name: "replaced by the snapshot"}}})
	loaded.Replay(prefix, true)
	require.Equal(t, k, loaded)
	for n := 1; n < len(keptGolden(t))-len(own); n++ {
		_, _, err := unwrapKept(keptGolden(t)[:n])
		require.Error(t, err, n)
	}
}

func FuzzUnwrap(f *testing.F) {
	f.Add(keptGolden(f))
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, _, err := unwrapKept(b); err == nil {
			again, _, err := unwrapKept(p.encode())
			require.NoError(t, err)
			require.Equal(t, p, again)
		}
	})
}

func TestAnIDThatIsGivenOutAgainIsAnotherItem(t *testing.T) {
	k := keptRecords{Seen: KeptMark{9, 1000}}
	k.Put(KeptRecord{Item: k.Seen, Positions: []KeptPosition{{Name: "g"}}})
	require.True(t, k.HasSeen(KeptMark{5, 900}))
	require.False(t, k.HasSeen(KeptMark{10, 900}))
	require.False(t, k.HasSeen(KeptMark{9, 2000}))
	require.Empty(t, k.Get(KeptMark{9, 2000}).Positions)
}

func TestTheLargestOwnerMakesRoom(t *testing.T) {
	var k keptRecords
	tenth := KeptPosition{Metadata: strings.Repeat("m", keptBytesMax/10-positionBytes)}
	keep := func(id fragment.LogID, owner string, tenths int) []fragment.LogID {
		k.Put(KeptRecord{Item: KeptMark{ID: id}, Owner: owner, Positions: slices.Repeat([]KeptPosition{tenth}, tenths)})
		return k.Evict()
	}
	require.Empty(t, keep(1, "small", 2))
	require.Empty(t, keep(2, "ci", 4))
	require.Empty(t, keep(3, "ci", 4))
	require.Equal(t, []fragment.LogID{2}, keep(4, "ci", 3))
	require.Equal(t, []fragment.LogID{3}, keep(5, "small", 2))
	require.Equal(t, []fragment.LogID{6}, keep(6, "ci", 11), "what cannot fit pushes out nothing")
	require.Equal(t, KeptRecord{Item: KeptMark{ID: 2}, Owner: "ci", Evicted: true}, k.Get(KeptMark{ID: 2}))

	k.Drop(func(item KeptMark) bool { return item.ID < 5 })
	require.Empty(t, keep(7, "ci", 8), "items that have left the trash take no room")
}

func TestGoldenMirroredPosition(t *testing.T) {
	const stored = "\x81\x09\x08\x01" + "\x09\x08\x00\x00\x00\x00\x00\x00\x01" + "\x00\x07\x02\x00\x01g\x00\x00" + "own"
	record := KeptRecord{Item: KeptMark{9, 8}, Positions: []KeptPosition{{Name: "g", LSN: 7, Mirrored: true}}}
	k := keptRecords{Seen: record.Item}
	k.Put(record)
	require.Equal(t, stored, string(k.Wrap([]byte("own"), false)))
	prefix, _, err := unwrapKept([]byte(stored))
	require.NoError(t, err)
	require.Equal(t, []KeptRecord{record}, prefix.records)
}
