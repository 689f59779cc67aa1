package cursors

import (
	"encoding/hex"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

// golden is stored data: it must decode for ever.
const golden = "010509" + "03ac0209e8070101" + "61" + "030000000002" + "6263"

func TestGoldenEntry(t *testing.T) {
	e := entry{base: 5, epoch: 9, records: []record{{key{3, "a"}, 300, 9, 1000, true, firstPass{}}, {key: key{3, "bc"}}}}
	require.Equal(t, golden, hex.EncodeToString(e.encode()))
	got, err := decodeEntry(e.encode())
	require.NoError(t, err)
	require.Equal(t, e, got)
}

func TestGoldenEntryOfAFirstPass(t *testing.T) {
	const stored = "010509" + "03020900060161" + "ac02" + "03070900040162" + "08"
	e := entry{base: 5, epoch: 9, records: []record{
		{key: key{3, "a"}, next: 2, epoch: 9, pass: firstPass{unread: true, neededFrom: 300}},
		{key: key{3, "b"}, next: 7, epoch: 9, pass: firstPass{neededFrom: 8}},
	}}
	require.Equal(t, stored, hex.EncodeToString(e.encode()))
	got, err := decodeEntry(e.encode())
	require.NoError(t, err)
	require.Equal(t, e, got)
}

func TestLargestSnapshotFits(t *testing.T) {
	r := record{key{math.MaxUint64, strings.Repeat("x", nameBytesMax)}, math.MaxUint64, math.MaxUint64, -1, true, firstPass{true, math.MaxUint64}}
	require.Less(t, len(entry{records: []record{r}}.encode())*perShardMax, fragment.EntryBytesMax)
}

func FuzzDecodeEntry(f *testing.F) {
	b, err := hex.DecodeString(golden)
	require.NoError(f, err)
	for n := range len(b) + 1 {
		f.Add(b[:n])
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if e, err := decodeEntry(b); err == nil {
			again, err := decodeEntry(e.encode())
			require.NoError(t, err)
			require.Equal(t, e, again)
		}
	})
}
