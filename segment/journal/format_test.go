package journal_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/segment/journal/journaltest"
)

var update = flag.Bool("update", false, "write the golden file anew")

const (
	sector      = 512
	headerBlock = 4096
	chunk       = 256 << 10
)

// fileOf returns the file that the batches make.
func fileOf(t testing.TB, batches ...journal.Batch) []byte {
	o := journaltest.Options(t)
	mustWrite(t, journaltest.Open(t, o), batches...)
	file, err := os.ReadFile(filepath.Join(o.Dir, fileName))
	require.NoError(t, err)
	return file
}

func goldenFile(t testing.TB) []byte {
	return fileOf(t, batch(0, 1, 1), batch(0, 2, 6), batch(1, 7, 7), batch(1, 8, 9))
}

func TestGolden(t *testing.T) {
	const path = "testdata/" + fileName + ".gz"
	written := goldenFile(t)
	if *update {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, err := w.Write(written)
		require.NoError(t, err)
		require.NoError(t, w.Close())
		require.NoError(t, os.WriteFile(path, b.Bytes(), 0o600))
	}
	packed, err := os.ReadFile(path)
	require.NoError(t, err)
	r, err := gzip.NewReader(bytes.NewReader(packed))
	require.NoError(t, err)
	golden, err := io.ReadAll(r)
	require.NoError(t, err)
	require.True(t, bytes.Equal(golden, written), "the format has changed")
	held, err := journal.Scan(golden, epoch)
	require.NoError(t, err)
	require.NoError(t, journaltest.Check(held, perFragment, small))
	require.True(t, held.Intact)
	require.Equal(t, []uint64{1, 9}, []uint64{held.Uploaded, held.Last})

	other, err := journal.Scan(golden, epoch+1)
	require.NoError(t, err)
	require.Equal(t, journal.Held{Damage: "it belongs to chain 7"}, other)
}

// A journal of a newer version is neither damaged nor half created, and must stay as it is.
func TestNewerVersionIsNoDamage(t *testing.T) {
	o := journaltest.Options(t)
	s := journaltest.Open(t, o)
	mustWrite(t, s, batch(0, 1, 3))
	require.NoError(t, s.Close())
	path := filepath.Join(o.Dir, fileName)
	original, err := os.ReadFile(path)
	require.NoError(t, err)
	newer := bytes.Clone(original)
	newer[8] = 2
	flipped, err := journal.Scan(newer, epoch)
	require.NoError(t, err)
	require.Equal(t, "its header is corrupt", flipped.Damage, "the checksum is that of version 1")
	fixChecksum(newer)

	unregistered := journaltest.Options(t)
	unregistered.Dir = o.Dir
	for _, o := range []journal.Options{o, unregistered} {
		require.NoError(t, os.WriteFile(path, newer, 0o600))
		s := journaltest.Open(t, o)
		_, writeErr := write(t, s, batch(0, 4, 4))
		_, recoverErr := journal.Recover(t.Context(), epoch, []journal.Member{s})
		for _, err := range []error{writeErr, recoverErr} {
			require.ErrorContains(t, err, "format version 2, and this program reads version 1; run the newer wpd")
			require.NotContains(t, err.Error(), "damaged")
		}
		now, err := os.ReadFile(path)
		require.NoError(t, err)
		require.True(t, bytes.Equal(newer, now), "the file has changed")

		require.NoError(t, os.WriteFile(path, original, 0o600))
		require.Len(t, fence(t, s, small).Records, 3, "the refusal is not final")
		require.NoError(t, s.Close())
	}
}

func fixChecksum(s []byte) { binary.LittleEndian.PutUint32(s, fragment.Checksum(s[4:sector])) }

// TestCorruption damages the sectors of a journal in turn, whose chunks have been reused and whose last
// group begins a chunk. It is either intact with all its records, or damaged with some of the first.
func TestCorruption(t *testing.T) {
	const maxBytes = 400 // one sector for each record
	var batches []journal.Batch
	for seq := uint64(1); seq <= 1025; seq++ {
		batches = append(batches, journaltest.Batch(max(seq, 100)/perFragment-25, seq, seq, perFragment, maxBytes))
	}
	file := fileOf(t, batches...)
	require.Len(t, file, headerBlock+2*chunk)
	last := headerBlock // where the last group is
	check := func(file []byte, what string, at int) (intact bool) {
		held, err := journal.Scan(file, epoch)
		require.NoError(t, err)
		require.NoError(t, journaltest.Check(held, perFragment, maxBytes), "%s at %d", what, at)
		require.False(t, held.Intact && held.Last != 1025, "%s at %d: intact, but it ends at %d", what, at, held.Last)
		return held.Intact
	}
	require.True(t, check(file, "nothing", 0))

	blank := make([]byte, sector)
	fixChecksum(blank)
	noticed := map[string]int{}
	for i := range len(file) / sector {
		at := i * sector
		if at > last+2*sector && i%testenv.Pick(23, 1) != 0 {
			continue
		}
		s := file[at : at+sector]
		for what, damage := range map[string]func(){
			"a flipped bit":      func() { s[i*37%sector] ^= 1 << (i % 8) },
			"zeros":              func() { clear(s) },
			"a misplaced sector": func() { copy(s, file[len(file)-3*sector:]) },
			"a lost write": func() {
				if at != last { // that is what a power loss leaves of a group that was not acknowledged
					copy(s, blank)
				}
			},
		} {
			original := slices.Clone(s)
			if damage(); !check(file, what, at) {
				noticed[what]++
			}
			copy(s, original)
		}
		require.False(t, check(file[:at], "a cut", at))
	}
	require.Len(t, noticed, 4, "each kind of damage must have hit a needed sector")
}

// FuzzFile overlays the start of a journal with bytes whose checksums may be made right. If the
// result counts as intact, it must take a further record and keep the others.
func FuzzFile(f *testing.F) {
	golden := goldenFile(f)
	f.Add(golden[:64], golden[headerBlock:][:12*sector], true)
	f.Add(golden[:64], golden[headerBlock+sector:][:sector], true)
	f.Add([]byte{}, []byte{1}, false)
	f.Add(append(slices.Clone(golden[:8]), 2), []byte{}, true) // version 2
	f.Fuzz(func(t *testing.T, header, sectors []byte, fix bool) {
		file := slices.Clone(golden)
		copy(file[:sector], header)
		n := copy(file[headerBlock:], sectors)
		for at := 0; fix && at < headerBlock+n; at += sector {
			fixChecksum(file[at:])
		}
		held, err := journal.Scan(file, epoch)
		if err != nil { // damage is no error
			require.ErrorContains(t, err, "a newer wpd wrote this journal")
			require.Greater(t, binary.LittleEndian.Uint32(file[8:]), uint32(1), "the version")
			return
		}
		for i, r := range held.Records {
			require.Equal(t, held.Last-uint64(len(held.Records)-1-i), r.Seq)
		}
		if !held.Intact {
			return
		}
		o := journaltest.Options(t)
		require.NoError(t, os.WriteFile(filepath.Join(o.Dir, fileName), file, 0o600))
		s := journaltest.Open(t, o)
		next := journal.Record{Seq: held.Last + 1, Head: []byte("head"), Body: make([]byte, 3*sector)}
		if _, err := write(t, s, journal.Batch{Records: []journal.Record{next}}); err == nil {
			held.Last, held.Records = next.Seq, append(held.Records, next)
		} else {
			require.ErrorIs(t, err, journal.ErrFenced)
		}
		after, err := s.Fence(t.Context(), epoch, nil)
		require.NoError(t, err)
		require.Equal(t, held, after)
	})
}
