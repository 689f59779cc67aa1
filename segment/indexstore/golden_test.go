package indexstore

import (
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/decoder"
)

var update = flag.Bool("update", false, "write the golden file anew")

const (
	goldenPath = "testdata/split.hex" // a line for each object: its key, and its bytes
	goldenRoot = "root"
)

// goldenIndex has a log whose rows fill two blocks, and one without producers.
func goldenIndex() *fragment.Index {
	job := fragment.Job{Incarnation: 1, Index: 77}
	long := fragment.IndexLog{Log: 1, Attachment: 11}
	for n := range uint64(12) {
		long.Rows = append(long.Rows, fragment.Row{Job: job, N: 1, Offset: uint32(112 + 100*n), Length: 100, First: fragment.LSN(1 + n), Count: 1, TimeMin: 1000, TimeMax: 1000})
	}
	return &fragment.Index{
		From: 1, To: 20, Compacted: true,
		Objects: []fragment.IndexObject{{ID: fragment.ObjectID{N: 4}, Bytes: 500}, {ID: fragment.ObjectID{Job: job, N: 1}, Bytes: 1200}},
		Logs:    []fragment.IndexLog{long, {Log: 900, Attachment: 12, Rows: []fragment.Row{{N: 4, Offset: 112, Length: 500, First: 7, Count: 2, TimeMin: 2000, TimeMax: 2500}}}},
		States: []fragment.LogState{
			{Log: 1, Attachment: 11, End: 13, Time: 1000, Dropped: 3, Producers: []fragment.ProducerState{{ID: 5, Name: "billing", Epoch: 2, Last: 12, Lowest: 13}}},
			{Log: 2, Attachment: 13, End: 1},
			{Log: 900, Attachment: 12, End: 9, Time: 2500, Kafka: kafkaProducers(2, 7)},
		},
	}
}

func goldenBucket(t testing.TB) *bucket {
	text, err := os.ReadFile(goldenPath)
	require.NoError(t, err)
	b := newBucket()
	for line := range strings.Lines(string(text)) {
		key, digits, _ := strings.Cut(strings.TrimSpace(line), " ")
		data, err := hex.DecodeString(digits)
		require.NoError(t, err)
		b.mem.Put(key, data)
	}
	return b
}

func TestGolden(t *testing.T) {
	setLimits(t, tiny)
	made := newBucket()
	made.writer.Job = fragment.Job{Incarnation: 1, Index: 77}
	root := slices.Concat(made.write(t, goldenIndex(), nil).Root.Encode().Parts...)
	made.mem.Put(goldenRoot, root)
	var text []byte
	for _, key := range made.mem.Keys("") {
		data, _ := made.mem.Object(key)
		text = fmt.Appendf(text, "%s %x\n", key, data)
	}
	if *update {
		require.NoError(t, os.WriteFile(goldenPath, text, 0o644))
	}
	golden, err := os.ReadFile(goldenPath)
	require.NoError(t, err)
	require.Equal(t, string(golden), string(text))

	b := goldenBucket(t)
	x, _, err := ReadRows(t.Context(), b, fragment.IndexRef{Key: goldenRoot, Size: uint64(len(root)), Checksum: fragment.Checksum(root)})
	require.NoError(t, err)
	want := goldenIndex()
	want.States = Ends(want.States)
	require.Equal(t, want, x)

	o, err := decoder.Decode(root)
	require.NoError(t, err)
	bySecond, err := decoder.IndexOf(o, b.get)
	require.NoError(t, err)
	require.Equal(t, "billing", bySecond.States[0].Producers[0].Name)
	require.Len(t, bySecond.Logs[0].Rows, 12)
}

// FuzzRoot: a root that decodes can be searched, and survives being encoded again.
func FuzzRoot(f *testing.F) {
	data, _ := goldenBucket(f).mem.Object(goldenRoot)
	golden, err := fragment.Decode(data)
	require.NoError(f, err)
	f.Add(golden.Directory.Root)
	f.Fuzz(func(t *testing.T, section []byte) {
		r, err := DecodeRoot(golden.Head, section)
		if err != nil {
			require.ErrorIs(t, err, fragment.ErrCorrupt)
			return
		}
		for _, p := range r.Rows {
			for _, b := range p.Blocks {
				_, found, _ := Find(r.Rows, b.First)
				require.Equal(t, b, found)
			}
		}
		again, err := Decode(goldenRoot, slices.Concat(r.Encode().Parts...))
		require.NoError(t, err)
		require.Equal(t, r, again.Root)
	})
}

// FuzzPart: any bytes give blocks or an error, and blocks can be joined or are refused.
func FuzzPart(f *testing.F) {
	b := goldenBucket(f)
	for _, key := range b.mem.Keys("") {
		data, _ := b.mem.Object(key)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		blocks, err := DecodePart("part", data)
		if err != nil {
			require.Nil(t, blocks)
			return
		}
		if x, err := joinRows(&Root{From: 1, To: 20, Compacted: true}, blocks); err == nil {
			require.Equal(t, len(blocks) == 0, len(x.States)+len(x.Logs) == 0)
		}
	})
}
