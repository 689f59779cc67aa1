package groups

import (
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// golden returns stored data, which must decode for ever.
func golden(t testing.TB, version int) []byte {
	text, err := os.ReadFile(fmt.Sprintf("testdata/entry-v%d.hex", version))
	require.NoError(t, err)
	b, err := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
	require.NoError(t, err)
	return b
}

func TestGoldenEntry(t *testing.T) {
	e := entry{base: 5, term: 9, records: []record{
		{name: "a", drop: true},
		{name: "b", keep: true, used: 1000, offsets: []Offset{{3, 300, "m", 0, 1000, 0}, {4, -1, "", 0, 1000, 0}}, removed: []fragment.LogID{7}},
		{name: "c", drop: true, keep: true, used: 1, generation: &Generation{2, "t", "p", "i", []Member{{
			ID: "i", Instance: "s", Client: "c", Host: "h", Session: time.Second, Rebalance: 2 * time.Second,
			Assignment: []byte{0xaa}, Protocols: []Protocol{{"p", []byte{0xbb}}},
		}}, false}},
	}}
	extended := entry{base: 5, term: 9, records: []record{
		{name: "b", keep: true, used: 1000, token: "k", offsets: []Offset{{3, 300, "m", 8, 900, time.Second}}},
		{name: "c", keep: true, used: 1, partial: true, left: []string{"j"}, generation: &Generation{4, "t", "p", "", []Member{{
			ID: "i", Instance: "s", Client: "c", Host: "h", Session: time.Second, Rebalance: 2 * time.Second, Assignment: []byte{},
			Consumer: &Consumer{3, 2, 1, true, "r", "p", ".", []string{"a"}, []string{"b"}, []fragment.LogID{5, 6}, []fragment.LogID{5}, []fragment.LogID{7}},
		}}, true}},
	}}
	require.Equal(t, golden(t, 2), extended.encode())
	for i, e := range []entry{e, extended} {
		got, err := decodeEntry(golden(t, i+1))
		require.NoError(t, err)
		require.Equal(t, e, got)
	}
	for _, unknown := range []string{"\x03\x01\x01", "\x02\x01\x01\x01a\x12\x00\x00\x00\x00\x00", "\x01\x01\x01\x01a\x0a\x00\x00\x00", "\x01\x01\x01\x01a\x04"} {
		_, err := decodeEntry([]byte(unknown))
		require.Error(t, err, "%q", unknown)
	}
}

// What the limits count is more than what is stored, so a snapshot fits into an entry.
func TestLargestSnapshotFits(t *testing.T) {
	require.Less(t, shardBytesMax+1024, fragment.EntryBytesMax)
	size := func(r record) int { return len(entry{records: []record{r}}.encode()) }
	r := record{keep: true, used: -1, token: strings.Repeat("t", 200), generation: &Generation{Number: math.MaxInt32}}
	bare := size(r)
	require.Less(t, bare+nameBytesMax, groupBytes)
	r.offsets = []Offset{{math.MaxUint64, -1, strings.Repeat("x", metadataBytesMax), math.MaxUint32, 1, math.MaxInt64}}
	require.Less(t, size(r)-bare, r.offsets[0].size())
	long := strings.Repeat("x", 1<<20)
	r.offsets, r.generation.Members = nil, []Member{{long, long, long, long, math.MaxInt64, math.MaxInt64, []Protocol{{long, []byte(long)}}, []byte(long), nil}}
	require.Less(t, size(r)-bare, r.generation.size())
	logs := slices.Repeat([]fragment.LogID{math.MaxUint64}, 1000)
	r.generation.Incremental, r.generation.Members[0].Consumer = true, &Consumer{-1, -1, -1, true, long, long, long, []string{long}, []string{long}, logs, logs, logs}
	require.Less(t, size(r)-bare, r.generation.size())
}

func FuzzDecodeEntry(f *testing.F) {
	for _, b := range [][]byte{golden(f, 1), golden(f, 2)} {
		for n := range len(b) + 1 {
			f.Add(b[:n])
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		subscribed(b)
		hasUserData(b)
		held(b, func(string, int32) {})
		assigned(b, func(string, int32) {})
		if e, err := decodeEntry(b); err == nil {
			again, err := decodeEntry(e.encode())
			require.NoError(t, err)
			require.Equal(t, e, again)
		}
	})
}

// After any rounds, stored or taken back, a table is what its entries replay to.
func TestEntriesReplayToTheTable(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	live, replayed := newTable(), newTable()
	for round := range 2000 {
		for range rnd.IntN(6) {
			name, log := fmt.Sprint(rnd.IntN(4)), fragment.LogID(1+rnd.IntN(3))
			switch rnd.IntN(9) {
			case 0:
				live.remove(name)
			case 1:
				live.setGeneration(name, &Generation{Number: int32(round), Members: []Member{{ID: fmt.Sprint(round), Assignment: []byte{1}}}})
			case 2:
				live.SetTerm(rnd.Uint64())
			case 3:
				live.use(name)
				live.setOffset(name, log, Offset{})
			case 4:
				live.use(name)
				live.setToken(name, strings.Repeat("t", rnd.IntN(3)))
			case 5, 6:
				m := Member{ID: fmt.Sprint(rnd.IntN(4)), Assignment: []byte{}, Consumer: &Consumer{Epoch: int32(round), Target: []fragment.LogID{log}}}
				live.setGeneration(name, live.use(name).generation.with(&Generation{Incremental: true, Members: []Member{m}}, []string{fmt.Sprint(rnd.IntN(8))}))
			default:
				live.use(name)
				live.setOffset(name, log, Offset{log, int64(round), strings.Repeat("m", rnd.IntN(9)), rnd.Uint32(), now(), time.Second})
			}
		}
		stored := rnd.IntN(3) > 0
		if snapshot, base := live.Pending(); stored && rnd.IntN(20) == 0 {
			_, err := replayed.Replay(base, snapshot)
			require.NoError(t, err)
		} else if stored {
			_, err := replayed.Replay(2, live.delta().encode())
			require.NoError(t, err)
		}
		live.Settle(stored)
		require.Equal(t, replayed, live, "round %d", round)
	}
}

func TestGoldenPendingOffsets(t *testing.T) {
	e := entry{base: 5, term: 9, pending: []pending{
		{fragment.OpenTxn{Producer: 19, Epoch: 2, Serial: 7, Time: 100}, "k", []pendingOffset{{Offset{Log: 3, Next: 300, Metadata: "m", Epoch: 8}, "g", 6}}},
		{OpenTxn: fragment.OpenTxn{Producer: 35}},
	}}
	text, err := os.ReadFile("testdata/pending.hex")
	require.NoError(t, err)
	require.Equal(t, strings.Join(strings.Fields(string(text)), ""), fmt.Sprintf("%x", e.encode()))
	got, err := decodeEntry(e.encode())
	require.NoError(t, err)
	require.Equal(t, e, got)
}
