package bucketjournal

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/journal"
)

const goldenKey = "slots/000000000000002a-6e6f6e6365206f66206120626f6f7421/000000000000001a"

var goldenSlots = map[string]struct {
	header  header
	records []journal.Record
}{
	"slot": {header{keep: 20, done: 24, uploaded: 6, first: 290, last: 301, newest: 7}, []journal.Record{
		{Seq: 300, Fragment: 7, Head: []byte("head"), Body: []byte("body")},
		{Seq: 301, Fragment: 8, Head: []byte{0}, Body: []byte{}},
	}},
	"fence": {header{fence: true, keep: 20, done: 25, uploaded: 6, first: 290, last: 299, newest: 7}, nil},
}

func readGolden(t testing.TB, name string) []byte {
	text, err := os.ReadFile("testdata/" + name + ".hex")
	require.NoError(t, err)
	b, err := hex.DecodeString(strings.ReplaceAll(string(text), "\n", ""))
	require.NoError(t, err)
	return b
}

func TestGoldenSlots(t *testing.T) {
	require.Equal(t, goldenKey, rigKeys.key(26))
	require.Equal(t, "slots/000000000000002a-6e6f6e6365206f66206120626f6f7421/stop", rigKeys.stopKey())
	require.Equal(t, "open/000000000000002a-6e6f6e6365206f66206120626f6f7421", rigKeys.markerKey())
	for name, want := range goldenSlots {
		golden := readGolden(t, name)
		require.Equal(t, golden, slices.Concat(encodeSlot(goldenKey, want.header, want.records)...), name)
		h, records, err := decodeSlot(goldenKey, golden)
		require.NoError(t, err)
		h.recordsSum = 0
		require.Equal(t, want.header, h)
		require.Equal(t, want.records, records)
		for i := range golden {
			flipped := bytes.Clone(golden)
			flipped[i] ^= 2
			_, _, err := decodeSlot(goldenKey, flipped)
			require.ErrorIs(t, err, journal.ErrDamaged, "%s with byte %d changed", name, i)
			_, _, err = decodeSlot(goldenKey, golden[:i])
			require.ErrorIs(t, err, journal.ErrDamaged, "%s cut at byte %d", name, i)
		}
	}
}

func TestGoldenIdentity(t *testing.T) {
	golden, err := os.ReadFile("testdata/member.json")
	require.NoError(t, err)
	want := identity{1, "ABCDEFGHIJKLMNOPQRSTUVWXYZ", Owner{"636c7573-7465-7220-6173-205555494421", "s3://main?prefix=a/&region=eu-west-1", "recovery"}}
	mem := blobtest.NewMem()
	store := blobstore.New(mem, blobstore.Options{})
	made, err := createIdentity(t.Context(), store, want.Owner)
	require.NoError(t, err)
	stored, _ := mem.Object(IdentityKey)
	require.Contains(t, string(stored[:headerBytes]), made.ID)
	require.Equal(t, string(golden), strings.Replace(string(stored), made.ID, want.ID, 1))

	mem.Put(IdentityKey, golden)
	got, err := readIdentity(t.Context(), store)
	require.NoError(t, err)
	require.Equal(t, want, got)
	mem.Put(IdentityKey, []byte(`{"version":2,"id":7}`))
	_, err = readIdentity(t.Context(), store)
	require.ErrorIs(t, err, errNewer)
}

// FuzzDecodeSlot sets the checksums, so that the input reaches what they guard.
func FuzzDecodeSlot(f *testing.F) {
	for name := range goldenSlots {
		f.Add(readGolden(f, name))
	}
	versionZero := readGolden(f, "slot")
	versionZero[8] = 0
	f.Add(versionZero)
	f.Fuzz(func(t *testing.T, b []byte) {
		b = bytes.Clone(b)
		if len(b) >= headerBytes {
			clear(b[10:12]) // reserved
			le.PutUint32(b[12:], fragment.Checksum(b[headerBytes:]))
			le.PutUint32(b, headerSum(goldenKey, b))
		}
		h, records, err := decodeSlot(goldenKey, b)
		if err != nil {
			require.NotEqual(t, errors.Is(err, journal.ErrDamaged), errors.Is(err, errNewer), "%v", err)
			return
		}
		require.Equal(t, b, slices.Concat(encodeSlot(goldenKey, h, records)...))
	})
}
